package frontendtest

import (
	"context"
	"io"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// WaitsKeepNoOldTokens checks that the state of the tokens with which a request began is freed
// while the request waits. A request is a method and a target, with a space between them. "INDEX"
// stands for the present index, and "SESSION" for a session that does not hold the key "held".
func WaitsKeepNoOldTokens(t *testing.T, requests []string, frontends ...apitest.Frontend) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		s := StartManaged(t, service.Config{}, frontends...)
		session := func() string { return s.Post("/sessions", "", s.Root...).Want(201).String("id") }
		waiter := session()
		index := s.Put("/kv/held?acquire="+session(), "", s.Root...).Want(200).Uint("modify_index")
		fill := strings.NewReplacer("INDEX", strconv.FormatUint(index, 10), "SESSION", waiter)
		ctx, cancel := context.WithCancel(t.Context())
		var waits sync.WaitGroup
		defer waits.Wait()
		defer cancel()
		for _, request := range requests {
			method, target, _ := strings.Cut(fill.Replace(request), " ")
			req := s.Request(method, target, nil, s.Root...).WithContext(ctx)
			waits.Go(func() {
				if resp, err := s.HTTP.Client().Do(req); err == nil {
					_, _ = io.Copy(io.Discard, resp.Body)
					_ = resp.Body.Close()
				}
				if ctx.Err() == nil {
					t.Errorf("%s has not waited", request)
				}
			})
			time.Sleep(200 * time.Millisecond) // a response is supervised by now
			old := weak.Make(s.Node.StaleACL())
			s.Token("new")
			s.Token("newer") // the state machine keeps the state before its last entry
			synctest.Wait()
			runtime.GC()
			require.True(t, old.Value() == nil, "%s keeps the old tokens", request)
		}
	})
}
