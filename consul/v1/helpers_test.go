package v1_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/service"
)

// frontendV1 is Consul's API with the default configuration.
func frontendV1(svc *service.Service) api.Frontend { return v1.Frontend(svc, v1.Config{}) }

// withV1 adds Consul's API to a test server.
var withV1 = []apitest.Frontend{frontendV1}

func startConsul(t *testing.T) (*apitest.Server, *apitest.Local) {
	t.Helper()
	l := apitest.NewLocal(t)
	return apitest.Start(t, apitest.Config{Frontends: withV1}, l, nil), l
}

func startConsulWithTokens(t *testing.T) (*apitest.Server, *apitest.Local) {
	t.Helper()
	l := apitest.NewLocal(t)
	return apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, Frontends: withV1}, l, nil), l
}

// startMember serves a member with the native API and /v1.
func startMember(t *testing.T, cfg service.Config) *apitest.Member {
	t.Helper()
	return apitest.StartMember(t, cfg, frontendV1)
}

// ask sends a request and checks the status and the complete body.
func ask(t *testing.T, s *apitest.Server, method, target, body string, status int, want string) *apitest.Response {
	t.Helper()
	a := s.Do(method, target, body)
	if a.Status != status || strings.TrimSpace(string(a.Body)) != want {
		t.Errorf("%s %s: %d %s\nwant %d %s", method, target, a.Status, a.Body, status, want)
	}
	return a
}

// wantInBody checks that the body of an answer has a text.
func wantInBody(t *testing.T, a *apitest.Response, want string) {
	t.Helper()
	if !strings.Contains(string(a.Body), want) {
		t.Errorf("%d %.500s\nwant it to contain %s", a.Status, a.Body, want)
	}
}

type object = map[string]any

// decode reads the response to a GET as JSON.
func decode[T any](t *testing.T, s *apitest.Server, target string) (v T) {
	t.Helper()
	a := s.Get(target)
	if a.Status != 200 {
		t.Fatalf("GET %s: %d %s", target, a.Status, a.Body)
	}
	if err := json.Unmarshal(a.Body, &v); err != nil {
		t.Fatalf("GET %s: %v: %s", target, err, a.Body)
	}
	return v
}
