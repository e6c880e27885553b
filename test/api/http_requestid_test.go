package api_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// Each response has the request's id if it is valid, else a new one.
func TestRequestIDs(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	made := map[string]bool{}
	for _, given := range []string{"", strings.Repeat("x", 129), "two words", `"`, `back\slash`, "größe"} {
		id := s.Get("/kv/a", "X-Request-Id", given).Want(404).Header.Get("X-Request-Id")
		if id == "" || id == given || made[id] {
			t.Errorf("%.20q: the id of the response is %q", given, id)
		}
		made[id] = true
	}
	for _, given := range []string{
		"order-4711", "0af7651916cd43dd8448eb211c80319c", "a/b:c=d", strings.Repeat("x", 128),
	} {
		got := s.Get("/health/live", "X-Request-Id", given).Header["X-Request-Id"]
		if len(got) != 1 || got[0] != given {
			t.Errorf("%q became %q", given, got)
		}
	}
}

// Errors of the node are in its log with the id that the client gets.
func TestRequestIDsOfErrors(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	s := apitest.Start(t,
		apitest.Config{Service: service.Config{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})}}, node, nil)
	node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) {
		return nil, errors.New("a bug")
	}
	a := s.Put("/kv/a", "x", "X-Request-Id", "order-4711").Want(500, "internal")
	if a.String("request_id") != "order-4711" || !strings.Contains(log.String(), "request_id=order-4711") {
		t.Errorf("the response is %s, and the log:\n%s", a.Body, log.String())
	}
}
