package client_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

var (
	accepts      = says(200, `{}`)
	refusesToken = failure(401, "unauthenticated")
)

func secretFile(t *testing.T, secret string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	replace(t, path, secret)
	return path
}

func replace(t *testing.T, path, secret string) {
	t.Helper()
	assert.NoError(t, os.WriteFile(path, []byte(secret+"\n"), 0o600))
}

// secrets returns the secret of each request, or "login".
func (d *double) secrets() string {
	var all []string
	for _, r := range d.requests() {
		secret := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		if r.URI == "/acl/login" {
			secret += "login"
		}
		all = append(all, secret)
	}
	return strings.Join(all, " ")
}

func issues(secret, name string) respondFunc {
	return says(201, fmt.Sprintf(`{"secret":%q,"name":%q,"expires_in":"20s"}`, secret, name))
}

func loggingIn(t *testing.T, d *double) (c *client.Client, jwtFile string) {
	t.Helper()
	jwtFile = secretFile(t, "first")
	return newClient(t, client.Config{Addresses: []string{d.URL}, LoginRule: "ci", JWTFile: jwtFile}), jwtFile
}

func putKey(t *testing.T, c *client.Client, options ...client.WriteOption) error {
	t.Helper()
	_, err := c.Put(t.Context(), "k", nil, options...)
	return err
}

func TestTokenFileIsReadOnceInASecond(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, file := newDouble(t, accepts), secretFile(t, "a")
		c := newClient(t, client.Config{Addresses: []string{d.URL}, TokenFile: file})
		replace(t, file, "b")
		require.NoError(t, putKey(t, c))
		for _, change := range []func(){func() {}, func() { replace(t, file, "") }, func() { os.Remove(file) }} {
			change()
			time.Sleep(time.Second)
			require.NoError(t, putKey(t, c))
		}
		assert.Equal(t, "a b b b", d.secrets())
	})
}

func TestTokenFileMayFollowARotationLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, file := newDouble(t, script(refusesToken, accepts, refusesToken)), secretFile(t, "a")
		c := newClient(t, client.Config{Addresses: []string{d.URL}, TokenFile: file})
		time.Sleep(time.Minute)
		time.AfterFunc(time.Second, func() { replace(t, file, "b") })
		require.NoError(t, putKey(t, c))
		begin := time.Now()
		require.ErrorIs(t, putKey(t, c), client.ErrUnauthenticated)
		require.ErrorIs(t, putKey(t, c), client.ErrUnauthenticated)
		assert.Equal(t, 2*time.Second, time.Since(begin), "only the first refusal waits")
		assert.Equal(t, "a b b b", d.secrets())
	})
}

// The new token may have another name, for which the idempotency key is new.
func TestTokenFileDoesNotRepeatAnUnknownWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, file := newDouble(t, script(delayed(time.Second, hangUp), refusesToken, accepts)), secretFile(t, "a")
		c := newClient(t, client.Config{Addresses: []string{d.URL}, TokenFile: file})
		replace(t, file, "b")
		require.ErrorIs(t, putKey(t, c, client.IdempotencyKey("once")), client.ErrOutcomeUnknown)
		assert.Equal(t, "a a", d.secrets())
	})
}

func TestLoginAndTheOutcomeOfAWrite(t *testing.T) {
	a, b, c := issues("a", "ci/x"), issues("b", "ci/x"), issues("c", "ci/x")
	unknown := failure(504, "outcome_unknown")
	refusesForNow := func(w http.ResponseWriter, r *http.Request, n int) {
		w.Header().Set("Retry-After", "5")
		refusesToken(w, r, n)
	}
	for name, tc := range map[string]struct {
		responses []respondFunc
		secrets   string
		want      error
	}{
		"a vanished token": {[]respondFunc{a, refusesToken, b, accepts}, "login a login b", nil},
		"no token works": {
			[]respondFunc{a, refusesToken, b, refusesToken, c, refusesToken},
			"login a login b login c",
			client.ErrUnauthenticated,
		},
		"a brief outage": {
			[]respondFunc{failure(503, "issuer_unavailable"), unknown, hangUp, a, accepts},
			"login login login login a",
			nil,
		},
		"a refused JWT":      {[]respondFunc{refusesToken}, "login", client.ErrUnauthenticated},
		"a new key":          {[]respondFunc{refusesForNow, a, accepts}, "login login a", nil},
		"a forged key":       {[]respondFunc{refusesForNow}, "login login", client.ErrUnauthenticated},
		"no such route":      {[]respondFunc{failure(404, "not_found")}, "login", client.ErrUnauthenticated},
		"an unknown login":   {[]respondFunc{unknown}, "(login ?)+", client.ErrNotApplied},
		"unknown, same name": {[]respondFunc{a, unknown, refusesToken, b, accepts}, "login a a login b", nil},
		"unknown, another name": {
			[]respondFunc{a, unknown, refusesToken, issues("b", "ci/y"), accepts},
			"login a a login",
			client.ErrOutcomeUnknown,
		},
		"unknown, refused JWT": {[]respondFunc{a, unknown, refusesToken}, "login a a login", client.ErrOutcomeUnknown},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			d := newDouble(t, script(tc.responses...))
			c, _ := loggingIn(t, d)
			err := putKey(t, c, client.IdempotencyKey("once"))
			require.ErrorIs(t, err, tc.want)
			assert.Equal(t, client.IsUnknownOutcome(tc.want), client.IsUnknownOutcome(err))
			assert.NotErrorIs(t, err, client.ErrNotFound)
			assert.Regexp(t, "^"+tc.secrets+"$", d.secrets())
		})
	}
}

func TestLoginsAreSharedAndRare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, delayed(time.Second, refusesToken))
		c, _ := loggingIn(t, d)
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				assert.Error(t, putKey(t, c))
				assert.ErrorContains(t, putKey(t, c), `logging in: it is unauthenticated`)
			})
		}
		wg.Wait()
		assert.Equal(t, "login", d.secrets())
	})
}

func TestLoginIsInterruptedWithoutFailingACall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		hangs := func(_ http.ResponseWriter, r *http.Request, _ int) { <-r.Context().Done() }
		c, _ := loggingIn(t, newDouble(t, script(hangs, issues("a", "ci/x"), accepts)))
		begin := time.Now()
		time.AfterFunc(time.Second, c.CloseIdleConnections)
		require.NoError(t, putKey(t, c))
		assert.Less(t, time.Since(begin), 2*time.Second)
	})
}

func TestLoginRenewsWithoutDelayingCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, func(w http.ResponseWriter, r *http.Request, n int) {
			switch {
			case r.URL.Path != "/acl/login":
				accepts(w, r, n)
			case n == 0:
				issues("a", "ci/x")(w, r, n)
			case n < 4:
				delayed(time.Second, refusesToken)(w, r, n)
			default:
				issues("b", "ci/x")(w, r, n)
			}
		})
		c, file := loggingIn(t, d)
		begin := time.Now()
		for _, pause := range []time.Duration{10, 2, 4, 0, 0} {
			require.NoError(t, putKey(t, c))
			synctest.Wait()
			replace(t, file, "second")
			time.Sleep(pause * time.Second)
		}
		assert.Equal(t, 16*time.Second, time.Since(begin))
		assert.Regexp(t, "^login a (a login|login a) a (a login|login [ab]) b$", d.secrets())
		assert.Contains(t, fmt.Sprint(d.requests()), `"jwt":"second"`)
	})
}

func TestLoginContinuesABlockingRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var responses []respondFunc
		for i := range 5 {
			responses = append(responses, issues(fmt.Sprint(i), "ci/x"), delayed(time.Second, refusesToken))
		}
		d := newDouble(t, script(append(responses, issues("last", "ci/x"), accepts)...))
		c, _ := loggingIn(t, d)
		_, err := c.Get(t.Context(), "k", client.Wait(7, time.Minute))
		require.NoError(t, err)
		assert.Equal(t, "/kv/k?index=7&wait=55s", d.requests()[11].URI)
	})
}

func TestLoginOutagesDoNotEndAWatchButARefusalDoes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		begin := time.Now()
		expired := says(200, "event: error\ndata: {\"code\":\"unauthenticated\"}\n\n")
		d := newDouble(t,
			script(issues("a", "ci/x"), expired, refusesToken, func(w http.ResponseWriter, r *http.Request, n int) {
				if time.Since(begin) < 2*time.Minute {
					failure(503, "issuer_unavailable")(w, r, n)
					return
				}
				refusesToken(w, r, n)
			}))
		c, _ := loggingIn(t, d)
		for _, err := range c.Watch(t.Context(), client.WatchOptions{From: 1}) {
			require.ErrorIs(t, err, client.ErrUnauthenticated)
		}
		assert.GreaterOrEqual(t, time.Since(begin), 2*time.Minute)
	})
}

func TestTokenSettingsAreChecked(t *testing.T) {
	for want, cfg := range map[string]client.Config{
		"only one":         {Token: "s3cret", TokenFile: "f"},
		"together":         {LoginRule: "ci"},
		"Config.TokenFile": {TokenFile: "s3cret"},
	} {
		_, err := client.New(cfg)
		require.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "s3cret")
	}
}

// A revocation ends the session, but its holder sees only that its token is refused.
func TestALockEndsBeforeItsLockDelayIfTheTokenStaysRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		lock := mustLock(t, f, client.LockOptions{TTL: time.Hour})
		respond := func(with string) {
			f.change(func() { f.before = func(string) string { return with } })
			f.CloseClientConnections()
		}
		respond("401")
		time.Sleep(2 * time.Second)
		respond("")
		time.Sleep(10 * time.Second)
		require.True(t, lock.Held())
		respond("401")
		time.Sleep(10 * time.Second)
		require.ErrorContains(t, lock.Err(), "may be revoked")
	})
}
