package backup

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// inBubble runs a test with the real timeouts against a bucket on a simulated clock.
func inBubble(t *testing.T, test func(*testing.T, *s3test.Server, Store)) {
	t.Helper()
	bubble.Serial(t, func(t *testing.T) {
		server := s3test.StartOn(bubble.Listen(t))
		test(t, server, storeOf(t, server, StoreOptions{RetryFor: time.Minute}))
	})
}

// sendOnly sends the first bytes of the response. If it has more, the connection then breaks or
// hangs.
func sendOnly(n int, hang bool) s3test.Fault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		whole := httptest.NewRecorder()
		next.ServeHTTP(whole, r)
		maps.Copy(w.Header(), whole.Header())
		w.WriteHeader(whole.Code)
		w.Write(whole.Body.Next(n))
		w.(http.Flusher).Flush()
		if hang && whole.Body.Len() > 0 {
			<-r.Context().Done()
		}
	}
}

func TestADownloadResumes(t *testing.T) {
	inBubble(t, func(t *testing.T, server *s3test.Server, s Store) {
		var file bytes.Buffer
		require.NoError(t, writeModel(&file, snapshot.Header{Index: 100}))
		require.NoError(t, s.Put(t.Context(), "a.snap", &file))
		read := func(fault s3test.Fault) error {
			server.Inject(fault)
			r, err := s.Open(t.Context(), "a.snap")
			require.NoError(t, err)
			defer r.Close()
			_, _, err = snapshot.Verify(r)
			return err
		}
		require.NoError(t, read(sendOnly(10, false)), "each connection breaks")
		require.NoError(t, read(sendOnly(10, true)), "each connection hangs")
		var limit atomic.Int64
		require.NoError(t, read(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			r.Header.Del("Range")
			sendOnly(int(limit.Add(50)), false)(w, r, next)
		}), "the server ignores ranges")

		err := read(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			server.Inject(sendOnly(0, false))
			sendOnly(50, false)(w, r, next)
		})
		require.ErrorContains(t, err, "failed after 50 bytes")
		require.False(t, unusable(err), "a failure of the network is no damage")
	})
}

func TestEveryRequestOutlastsSlowDown(t *testing.T) {
	inBubble(t, func(t *testing.T, server *s3test.Server, s Store) {
		var requests atomic.Int64
		server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if requests.Add(1)%9 != 0 {
				w.WriteHeader(http.StatusServiceUnavailable)
				fmt.Fprint(w, "<Error><Code>SlowDown</Code></Error>")
				return
			}
			r.URL.RawQuery += "&max-keys=1"
			next.ServeHTTP(w, r)
		})
		for _, name := range []string{"a.snap", "b.snap", "c.snap"} {
			require.NoError(t, s.Put(t.Context(), name, strings.NewReader("x")))
		}
		require.NoError(t, s.Remove(t.Context(), "b.snap"))
		list, err := s.List(t.Context(), "")
		require.NoError(t, err)
		require.Len(t, list, 2)
		r, err := s.Open(t.Context(), "a.snap")
		require.NoError(t, err)
		r.Close()
	})
}

func TestWhichFailuresAreTemporary(t *testing.T) {
	cases := []struct {
		status    int
		code      string
		temporary bool
	}{
		{400, "RequestTimeout", true},
		{400, "ThrottlingException", true},
		{400, "RequestLimitExceeded", true},
		{429, "TooManyRequests", true},
		{200, "InternalError", true},
		{522, "", true},
		{400, "InvalidArgument", false},
		{403, "AccessDenied", false},
		{404, "NoSuchBucket", false},
		{501, "NotImplemented", false},
	}
	inBubble(t, func(t *testing.T, server *s3test.Server, s Store) {
		for _, c := range cases {
			server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				server.Inject(nil)
				respond(c.status, "<Error><Code>"+c.code+"</Code></Error>")(w, r, next)
			})
			err := s.Put(t.Context(), "a.snap", strings.NewReader("x"))
			require.Equal(t, c.temporary, err == nil, "%v: %v", c, err)
		}
	})
}

func TestAPermanentFailureIsNotRetried(t *testing.T) {
	inBubble(t, func(t *testing.T, server *s3test.Server, s Store) {
		begin := time.Now()
		server.Inject(func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) })
		_, err := s.List(t.Context(), "")
		require.Error(t, err, "an endpoint that has never responded")
		server.Inject(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			w.WriteHeader(http.StatusForbidden)
		})
		_, err = s.List(t.Context(), "")
		require.ErrorContains(t, err, "AWS_ACCESS_KEY_ID")
		require.Less(t, time.Since(begin), time.Second)
	})
}

func TestAnUploadEndsOnlyWithoutProgress(t *testing.T) {
	inBubble(t, func(t *testing.T, server *s3test.Server, s Store) {
		var parts, completions atomic.Int64
		server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			switch query := r.URL.Query(); {
			case query.Has("partNumber"): // a proxy passes the part on at 64 KiB/s
				parts.Add(1)
				time.Sleep(time.Duration(len(body)>>16) * time.Second)
			case query.Has("uploadId") && completions.Add(1) == 1: // it is slow, and its response is lost
				time.Sleep(15 * time.Minute)
				next.ServeHTTP(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			}
			next.ServeHTTP(w, r)
		})
		begin := time.Now()
		require.NoError(t, s.Put(t.Context(), "a.snap", bytes.NewReader(make([]byte, partSize))))
		require.EqualValues(t, 1, parts.Load())
		require.Greater(t, time.Since(begin), 15*time.Minute)

		server.Inject(s3test.Hang)
		require.ErrorContains(t, s.Put(t.Context(), "b.snap", strings.NewReader("x")), "no progress for 15s")
	})
}
