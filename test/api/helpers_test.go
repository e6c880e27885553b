package api_test

import (
	"testing"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/service"
)

// session creates a session and returns its id.
func session(t *testing.T, s *apitest.Server, body string) string {
	t.Helper()
	return s.Post("/sessions", body).Want(201).String("id")
}

// nativeRoutes returns all routes of the native API.
func nativeRoutes(node service.Node) []api.Route {
	svc := service.New(service.Config{}, node, &apitest.Cluster{})
	return native.Frontend(svc, native.Config{}).Routes
}
