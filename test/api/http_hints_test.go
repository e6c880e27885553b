package api_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
)

// TestRefusalsSayWhereToGo: requests in the style of other stores are refused with a hint how to do
// it in Konsul.
func TestRefusalsSayWhereToGo(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, tc := range []struct {
		response *apitest.Response
		status   int
		code     string
		says     string
	}{
		{s.Get("/v1/kv/a"), 404, "not_found", "keys are at /kv/KEY"},
		{s.Do(http.MethodPut, "/kv", "v"), 405, "method_not_allowed", "PUT /kv/KEY"},
		{s.Do(http.MethodPost, "/services", "{}"), 405, "method_not_allowed", "PUT /services/NAME"},
		{s.Get("/kv/a?recurse"), 400, "bad_request", "GET /kv?prefix=P"},
		{s.Put("/kv/a?wait=1s", ""), 400, "bad_request", "acquire=SESSION"},
		{s.Put("/kv/a?acquire&wait=1s", ""), 400, "bad_request", "the session id in parameter acquire"},
		{s.Get("/kv/a?stale"), 400, "bad_request", "consistency=stale"},
		{
			s.PutJSON("/kv/a?cas=0", `{"value":"v","cas":7}`), 400, "bad_request",
			"cas is 0 in the query and 7 in the body",
		},
		{
			s.PutJSON("/kv/a?flags=1", `{"value":"v","flags":0}`), 400, "bad_request",
			"flags is 1 in the query and 0 in the body",
		},
		{
			s.PutJSON("/kv/a?ttl=0s", `{"value":"v","ttl":"5s"}`), 400, "bad_request",
			"ttl is 0s in the query and 5s in the body",
		},
		{s.PutJSON("/kv/a", `{"colour":"red"}`), 400, "bad_request", `the body is {"value":"..."}`},
	} {
		if text := tc.response.Want(tc.status, tc.code).String("error"); !strings.Contains(text, tc.says) {
			t.Errorf("%s, want %s", text, tc.says)
		}
	}
	s.Get("/kv/a").Want(404, "key_not_found")
}

// unformed is a node that has not found its cluster yet.
type unformed struct{ *apitest.Local }

func (unformed) Leader() (id, addr string, ok bool) { return "", "", false }
func (unformed) Term() uint64                       { return 0 }

func TestANodeWithoutAClusterSaysSo(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{}, unformed{apitest.NewLocal(t)}, nil)
	text := s.Get("/health/ready").Want(503, "no_leader").String("error")
	if !strings.Contains(text, "not in a cluster yet") {
		t.Error(text)
	}
}
