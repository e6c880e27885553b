package api_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func setRule(s frontendtest.Managed, name string, rule wire.LoginRule) *apitest.Response {
	body, _ := json.Marshal(rule)
	return s.PutJSON("/acl/login-rules/"+name, string(body), s.Root...)
}

func logIn(s frontendtest.Managed, rule, jwt string) *apitest.Response {
	body, _ := json.Marshal(wire.LoginRequest{Rule: rule, JWT: jwt})
	return s.Post("/acl/login", string(body))
}

func TestALoginGivesAnOrdinaryTokenThatExpires(t *testing.T) {
	t.Parallel()
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	setRule(s, "ci", apitest.LoginRule(issuer, "app")).Want(200)
	token := frontendtest.HeaderOfToken(logIn(s, "ci", issuer.JWT("acme/config", nil)+"\n"))
	s.Put("/kv/a", "1", token...).Want(200)
	s.Get("/acl/tokens", token...).Want(403)
	s.Node.Advance(time.Hour)
	s.Get("/kv/a", token...).Want(401)
	require.Equal(t, "ci/acme/config", s.Get("/kv/a", s.Root...).String("author"))
}

func TestTheAuditLineOfALoginIdentifiesThePodOrTheRun(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	log := frontendtest.OpenAudit(path, true)
	t.Cleanup(log.Close)
	s, issuer := frontendtest.StartManaged(t, service.Config{Audit: log}), logintest.New()
	setRule(s, "ci", apitest.LoginRule(issuer, "app")).Want(200)
	long := strings.Repeat("j", 5000) // this grant needs a line of its own
	for _, claims := range []map[string]any{
		{"kubernetes.io": map[string]any{"pod": map[string]any{"name": "shop-0", "uid": "u1"}}},
		{"run_id": 9007199254740993, "run_attempt": "2", "phone_number": "private"},
		{"jti": long},
	} {
		logIn(s, "ci", issuer.JWT("shop", claims)).Want(201)
	}
	_, text := frontendtest.AuditLines(t, path, 6)
	require.Contains(t, text,
		`"grant":{"claims":{"/kubernetes.io/pod/name":"shop-0","/kubernetes.io/pod/uid":"u1","exp":"`)
	require.Contains(t, text, `"run_attempt":"2","run_id":"9007199254740993"`)
	require.Contains(t, text, `"jti":"`+long)
	require.NotContains(t, text, "private")
}

func TestForgedExpiredAndForeignJWTsAreRefused(t *testing.T) {
	t.Parallel()
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	setRule(s, "ci", apitest.LoginRule(issuer, "app")).Want(200)
	with := func(claim string, value any) string { return issuer.JWT("a", map[string]any{claim: value}) }
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	valid := strings.Split(issuer.JWT("a", nil), ".")
	header, payload, signature := valid[0], valid[1], valid[2]
	symmetric := encode(`{"alg":"HS256"}`) + "." + payload
	mac := hmac.New(sha256.New, []byte(issuer.Keys()))
	mac.Write([]byte(symmetric))

	before := s.Node.Published()
	for _, c := range []struct{ name, jwt, reason string }{
		{"empty", "", "malformed"},
		{"cut off", header + "." + payload, "malformed"},
		{"algorithm none", encode(`{"alg":"none"}`) + "." + payload + ".", "algorithm"},
		{"the public key as a secret", symmetric + "." + encode(string(mac.Sum(nil))), "algorithm"},
		{"no signature", header + "." + payload + ".", "signature"},
		{"another key", logintest.New().JWT("a", nil), "signature"},
		{"another payload", header + "." + strings.Split(with("sub", "b"), ".")[1] + "." + signature, "signature"},
		{"expired", with("exp", time.Now().Unix()-1), "expired"},
		{"no expiry", with("exp", nil), `"exp"`},
		{"not valid yet", with("nbf", time.Now().Unix()+1800), "not before"},
		{"another issuer", with("iss", "https://other.example"), "different provider"},
		{"another audience", with("aud", "vault"), "audience"},
		{"an audience in another case", issuer.JWT("a", map[string]any{"aud": nil, "AUD": "konsul"}), "only in case"},
		{"no audience", with("aud", nil), "audience"},
		{"no subject", with("sub", nil), `"sub"`},
		{"another tenant", with("team", "pay"), "another value"},
		{"a longer claim", with("team", "shop2"), "another value"},
		{"a claim in another case", with("team", "Shop"), "another value"},
		{"a list of other tenants", with("team", []string{"pay", "shop2"}), "a list without"},
		{"an object", with("team", map[string]bool{"shop": true}), "single value"},
		{"no claim", with("team", nil), `"team"`},
		{"a line break in the name", with("sub", "a\nb"), "printable"},
		{"a long name", with("sub", strings.Repeat("a", 254)), "256"},
	} {
		require.Contains(t, logIn(s, "ci", c.jwt).Want(401, "unauthenticated").String("error"), c.reason, c.name)
	}
	logIn(s, "other", issuer.JWT("a", nil)).Want(401, "unauthenticated")
	logIn(s, "ci", with("filler", strings.Repeat("a", 16<<10))).Want(413, "too_large")
	require.Equal(t, before, s.Node.Published(), "a refused JWT has reached the log")
	logIn(s, "ci", strings.Join(valid, ".")).Want(201)
	logIn(s, "ci", with("filler", strings.Repeat("a", 11<<10))).Want(201)
}

func TestOnlyATokenFromALoginRevokesItself(t *testing.T) {
	t.Parallel()
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	for _, token := range [][]string{s.Token("fleet"), s.Root} {
		s.Delete("/acl/self", token...).Want(403, "forbidden")
		s.Get("/acl/self", token...).Want(200)
	}
	setRule(s, "ci", apitest.LoginRule(issuer, "app")).Want(200)
	token := frontendtest.HeaderOfToken(logIn(s, "ci", issuer.JWT("a", nil)))
	s.Delete("/acl/self", token...).Want(200)
	s.Get("/acl/self", token...).Want(401)
}

func TestUnsafeLoginRulesAreRefused(t *testing.T) {
	t.Parallel()
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	for reason, change := range map[string]func(*wire.LoginRule){
		"issuer is missing":    func(r *wire.LoginRule) { r.Issuer = "" },
		"audience is missing":  func(r *wire.LoginRule) { r.Audience = "" },
		"claims are missing":   func(r *wire.LoginRule) { r.Claims = nil },
		"does not identify":    func(r *wire.LoginRule) { r.Claims = map[string]string{"/aud": "konsul"} },
		"names no owner":       func(r *wire.LoginRule) { r.Issuer = "https://token.actions.githubusercontent.com" },
		"needs a value":        func(r *wire.LoginRule) { r.Claims["team"] = "" },
		"has a *":              func(r *wire.LoginRule) { r.Claims["sub"] = "repo:shop/*" },
		"without *":            func(r *wire.LoginRule) { r.Audience = "*" },
		"may not contain *":    func(r *wire.LoginRule) { r.DeniedNames = []string{"ci/shop-*"} },
		"policies are missing": func(r *wire.LoginRule) { r.Policies = nil },
		"may only contain":     func(r *wire.LoginRule) { r.Policies = []string{"${team}"} },
		"lifetime":             func(r *wire.LoginRule) { r.Lifetime = wire.Duration(25 * time.Hour) },
		"HTTPS":                func(r *wire.LoginRule) { r.Issuer, r.Keys = "http://issuer.example", "" },
		"certificates in PEM":  func(r *wire.LoginRule) { r.CA, r.Keys = "ca.pem", "" },
	} {
		rule := apitest.LoginRule(issuer, "app")
		change(&rule)
		require.Contains(t, setRule(s, "ci", rule).Want(400, "bad_request").String("error"), reason)
	}
	setRule(s, "ci", apitest.LoginRule(issuer, "missing")).Want(404, "policy_not_found")
	require.JSONEq(t, `{"rules":[]}`, string(s.Get("/acl/login-rules", s.Root...).Body))
}

func TestALoginCannotGetTheNameOfAnotherCaller(t *testing.T) {
	t.Parallel()
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	setRule(s, "a", apitest.LoginRule(issuer, "app")).Want(200)
	setRule(s, "b", apitest.LoginRule(issuer, "app")).Want(200)
	for _, owner := range [][]string{
		s.Token("shop"), frontendtest.HeaderOfToken(logIn(s, "a", issuer.JWT("shop", nil))),
	} {
		session := s.Post("/sessions", "", owner...).Want(201).String("id")
		for _, subject := range []string{"shop", "a/shop", "../a/shop"} {
			s.Delete("/sessions/"+session,
				frontendtest.HeaderOfToken(logIn(s, "b", issuer.JWT(subject, nil)))...).Want(403)
		}
	}
	setRule(s, "konsul", apitest.LoginRule(issuer, "app")).Want(400)
	for _, name := range []string{"a/shop", "konsul/expiry", "shop ", `a\u202eb`} {
		s.Post("/acl/tokens", `{"name":"`+name+`"}`, s.Root...).Want(400)
	}
}

func TestAChangeOfALoginRuleRevokesItsTokens(t *testing.T) {
	t.Parallel()
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	index := setRule(s, "ci", apitest.LoginRule(issuer, "app", "read-only")).Want(200).Uint("modify_index")
	setRule(s, "ci2", apitest.LoginRule(issuer, "app")).Want(200)
	require.Contains(t, s.Delete("/acl/policies/app", s.Root...).Want(409, "policy_in_use").String("error"),
		"login rule ci")
	jwt := issuer.JWT("a", nil)
	token, other := frontendtest.HeaderOfToken(logIn(s, "ci", jwt)), frontendtest.HeaderOfToken(logIn(s, "ci2", jwt))
	require.Equal(t, index, setRule(s, "ci", apitest.LoginRule(issuer, "read-only", "app")).Uint("modify_index"))
	s.Get("/acl/self", token...).Want(200)

	setRule(s, "ci", apitest.LoginRule(issuer, "app")).Want(200)
	s.Get("/acl/self", token...).Want(401)
	token = frontendtest.HeaderOfToken(logIn(s, "ci", jwt))
	s.Delete("/acl/login-rules/ci", s.Root...).Want(200)
	s.Get("/acl/self", token...).Want(401)
	logIn(s, "ci", jwt).Want(401)
	s.Delete("/acl/login-rules/ci", s.Root...).Want(404, "login_rule_not_found")
	s.Get("/acl/self", other...).Want(200)
}

func TestAPodInARestartLoopHarmsNoOtherPod(t *testing.T) {
	t.Parallel()
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	setRule(s, "pods", apitest.LoginRule(issuer, "app")).Want(200)
	healthy := frontendtest.HeaderOfToken(logIn(s, "pods", issuer.JWT("shop", nil)))
	looping := issuer.JWT("shop", nil)
	for range 50 {
		s.Get("/acl/self", frontendtest.HeaderOfToken(logIn(s, "pods", looping))...).Want(200)
	}
	s.Get("/acl/self", healthy...).Want(200)
	require.Len(t, s.Get("/acl/tokens", s.Root...).Object()["tokens"], 2+32)
}

// The tests with discovery are not parallel, because a fetch has a timeout in real time.
func TestAnUnreachableIssuerEndsNoToken(t *testing.T) {
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.Start(t)
	setRule(s, "ci", apitest.LoginRule(issuer, "app")).Want(200)
	token := frontendtest.HeaderOfToken(logIn(s, "ci", issuer.JWT("a", nil)))
	issuer.Down.Store(true)
	logIn(s, "ci", issuer.JWT("a", nil)).Want(201)
	issuer.Rotate()
	refusal := logIn(s, "ci", issuer.JWT("a", nil)).Want(503, "issuer_unavailable")
	require.Contains(t, refusal.String("error"), "openid-configuration: status 503")
	s.Put("/kv/a", "1", token...).Want(200)
	issuer.Down.Store(false)
	logIn(s, "ci", issuer.JWT("a", nil)).Want(201)
}

func TestAnIssuerThatHangsHoldsUpNoOtherRule(t *testing.T) {
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	rule := apitest.LoginRule(issuer, "app")
	setRule(s, "other", rule).Want(200)
	rule.Issuer, rule.Keys = "https://"+silent.Addr().String(), ""
	setRule(s, "hangs", rule).Want(200)
	waiting := make(chan *apitest.Response, 1)
	go func() { waiting <- logIn(s, "hangs", issuer.JWT("a", nil)) }()
	fetch, err := silent.Accept()
	require.NoError(t, err)
	logIn(s, "other", issuer.JWT("a", nil)).Want(201)
	fetch.Close()
	require.NotContains(t, (<-waiting).Want(503).String("error"), "deadline")
}

// BenchmarkLogin measures a login without Raft, while the logins have used up their room.
func BenchmarkLogin(b *testing.B) {
	l, issuer := apitest.NewLocal(b), logintest.New()
	server := apitest.Start(b, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	s := frontendtest.Managed{
		Member: &apitest.Member{Server: server},
		Root:   frontendtest.HeaderOfToken(server.Post("/acl/bootstrap", "")),
	}
	setRule(s, "pods", apitest.LoginRule(issuer, "read-only")).Want(200)
	for pod := range 5000 {
		logIn(s, "pods", issuer.JWT("shop", map[string]any{"pod": pod})).Want(201)
	}
	for pod := 0; b.Loop(); pod++ {
		logIn(s, "pods", issuer.JWT("shop", map[string]any{"pod": pod})).Want(201)
	}
}
