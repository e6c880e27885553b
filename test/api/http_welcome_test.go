package api_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
)

func TestTheRootSaysWhereToGo(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{Service: service.Config{Admin: admin.Config{Version: "v1"}}},
		apitest.NewLocal(t), nil)
	if a := s.Get("/").Want(200); !strings.Contains(a.String("message"), "/cluster/status") {
		t.Errorf("a program gets %s", a.Body)
	}
	page := s.Do(http.MethodGet, "/", "", "Accept", "text/html,*/*;q=0.8").Want(200)
	if h := page.Header.Get("Content-Type"); !strings.HasPrefix(h, "text/html") {
		t.Errorf("a browser gets %s", h)
	}
	for _, path := range []string{
		"/kv", "/services?detail=true", "/health", "/cluster/status", "/metrics", "/openapi.json",
	} {
		if !strings.Contains(string(page.Body), `href="`+path[1:]+`"`) {
			t.Errorf("the page has no link to %s", path)
		}
		s.Get(path).Want(200)
	}
}
