package apitest

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// RefusedOnAnOpenRoute calls operations without a token, on a route that checks no permission.
func RefusedOnAnOpenRoute(
	t *testing.T, cfg service.Config, call func(context.Context, *service.Service, *service.Caller) map[string]error,
) {
	t.Helper()
	open := func(svc *service.Service) api.Frontend {
		serve := func(r *api.Request) error {
			for name, err := range call(r.Context(), svc, r.Caller()) {
				assert.ErrorContains(t, err, "the request has no token", name)
			}
			return r.Send(http.StatusOK, api.Text, nil)
		}
		frontend := native.Frontend(svc, native.Config{})
		frontend.Prefix = "/open"
		frontend.Routes = []api.Route{
			{Method: http.MethodPost, Pattern: "/all", Permission: permission.Open, Serve: serve},
		}
		return frontend
	}
	s := Start(t, Config{Service: cfg, Frontends: []Frontend{open}}, NewLocal(t), SomeCluster())
	s.Post("/open/all", "").Want(200)
}

// ErrorOf returns the error of a call with two results.
func ErrorOf[T any](_ T, err error) error { return err }
