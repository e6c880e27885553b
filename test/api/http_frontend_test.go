package api_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// echo is a frontend that responds with what it gets.
func echo(svc *service.Service) api.Frontend {
	get := func(r *api.Request) error {
		if string(r.Key) == "teapot" {
			return api.Fail(http.StatusTeapot, "teapot", "short and stout")
		}
		other, _, err := svc.Read(r.Context(), r.Caller(), service.ReadOptions{}) // each view is closed by itself
		if err != nil {
			return err
		}
		defer other.Close()
		v, changed, err := svc.Read(r.Context(), r.Caller(),
			service.ReadOptions{Wait: 10 * time.Millisecond, After: 1 << 20}, fsm.Filter{Key: r.Key})
		if err != nil {
			return err
		}
		defer v.Close()
		kv, err := v.KV(r.Key)
		if err != nil {
			return err
		}
		if changed {
			return api.Fail(http.StatusInternalServerError, "internal", "nothing has changed")
		}
		return r.Send(http.StatusOK, api.Text, kv.Value)
	}
	return api.Frontend{
		Prefix: "/echo",
		Routes: []api.Route{
			{
				Method:     http.MethodGet,
				Pattern:    "/kv/{key}",
				Serve:      get,
				Permission: permission.OnEach(acl.Read, acl.Keys),
			},
			{
				Method:     http.MethodPut,
				Pattern:    "/say/{name}",
				Permission: permission.On(acl.Sessions, acl.Write),
				Serve: func(r *api.Request) error {
					name := r.Param("name")
					if err := r.ReadBody("body", 10); err != nil {
						return err
					}
					r.Out = append(append(r.Out, name...), r.Body...)
					return r.End()
				},
			},
		},
		Error: func(r *api.Request, f api.Failure) (int, api.ContentType) {
			r.Out = append(r.Out, "sorry: "+f.Text...)
			return f.Status, api.Text
		},
		Secret: func(r *http.Request) string { return r.URL.Query().Get("secret") },
		Stale:  func(*api.Request) bool { return false },
	}
}

func TestAFrontendHasItsOwnForm(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, Frontends: []apitest.Frontend{echo}}, l,
		nil)
	secret, _ := l.Token(t, `{"keys":{"a/":"write"},"sessions":"write"}`, 0)
	s.Put("/kv/a/b%2Fc", "v", "X-Konsul-Token", secret).Want(200)
	for _, c := range []struct {
		method, target, body string
		status               int
		want                 string
	}{
		{"GET", "/echo/kv/a/b%2Fc?odd=&odd&secret=" + secret, "", 200, "v"},
		{"GET", "/echo/kv/a/b%2Fc", "", 401, "sorry: keys: read is needed"},
		{"GET", "/echo/kv/other?secret=" + secret, "", 404, "sorry: key"},
		{"GET", "/echo/kv/teapot?secret=" + secret, "", 418, "sorry: short and stout"},
		{"PUT", "/echo/kv/a?secret=" + secret, "", 405, "sorry: this endpoint allows only these methods: GET, HEAD"},
		{"PUT", "/echo/say/x%20/y?secret=" + secret, "z", 200, "x /yz\n"},
		{"PUT", "/echo/say/x?secret=" + secret, "longer than ten", 413, "sorry: body too large"},
		{"PUT", "/echo/say/x", "", 401, "sorry: sessions: write"},
		{"GET", "/echo/none/at/all", "", 404, "sorry: no such endpoint"},
		{"GET", "/echoes", "", 404, `{"error":"no such endpoint`},
	} {
		a := s.Do(c.method, c.target, c.body)
		if a.Status != c.status || !strings.HasPrefix(string(a.Body), c.want) {
			t.Errorf("%s %s: %d %q", c.method, c.target, a.Status, a.Body)
		}
	}
}
