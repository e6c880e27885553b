package v1

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/apierror"
)

// Errors are plain text without a prefix, because clients compare the beginning of some of them.

func refuse(format string, args ...any) error {
	return api.Fail(http.StatusBadRequest, "bad_request", fmt.Sprintf(format, args...))
}

// refuse500 returns an error for an invalid request to which Consul responds with 500.
func refuse500(format string, args ...any) error {
	return api.Fail(http.StatusInternalServerError, "bad_request", fmt.Sprintf(format, args...))
}

func notFound(format string, args ...any) error {
	return api.Fail(http.StatusNotFound, "not_found", fmt.Sprintf(format, args...))
}

// withStatus gives status 500 to the errors of package service for which Consul has it.
func withStatus(err error) error {
	if errors.Is(err, apierror.ErrContended) {
		return refuse500("%v", err)
	}
	return err
}

// sendError implements api.Frontend.Error.
func sendError(r *api.Request, f api.Failure) (int, api.ContentType) {
	status, text := fail(f)
	r.Header().Set(wire.ErrorCodeHeader, f.Code)
	r.Out = append(r.Out, text...)
	return status, api.Text
}

// fail maps the errors of package service to those that clients of Consul expect.
func fail(f api.Failure) (status int, text string) {
	switch f.Code {
	case "no_leader":
		return http.StatusInternalServerError, "No cluster leader"
	case "acl_bootstrapped":
		return http.StatusForbidden, "Permission denied: ACL bootstrap no longer allowed: " + f.Text
	case "unauthenticated", "forbidden":
		if errors.Is(f.Error, apierror.ErrUnknownToken) {
			return http.StatusForbidden, "ACL not found: " + f.Text
		}
		return http.StatusForbidden, "Permission denied: " + f.Text
	case "outcome_unknown":
		return http.StatusInternalServerError, "rpc error: " + f.Text
	case "not_ready", "shutting_down":
		return http.StatusInternalServerError, f.Text
	}
	return f.Status, f.Text
}
