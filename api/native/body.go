package native

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
)

// noMore returns an error if the request has a parameter that was not read, or a body. It accepts
// {}, which some clients send.
func noMore(r *api.Request) error {
	if err := r.Query.Done(); err != nil || r.HTTP().ContentLength == 0 {
		return err
	}
	if err := r.ReadJSON(jsonbody.Small.Subject, jsonbody.Small.Bytes); err != nil || len(r.Body) == 0 {
		return err
	}
	return jsonbody.Unmarshal(r.Body, jsonbody.Small.Elements, &struct{}{})
}

// readBody decodes the body of a request whose parameters have all been read.
func readBody(r *api.Request, l jsonbody.Limits, v any) error {
	if err := r.Query.Done(); err != nil {
		return err
	}
	return jsonbody.Read(r, l, v)
}

// readOptionalBody is readBody, except that a missing body is {}.
func readOptionalBody(r *api.Request, l jsonbody.Limits, v any) error {
	if r.HTTP().ContentLength == 0 {
		return r.Query.Done()
	}
	return readBody(r, l, v)
}

// noParams serves a request that takes no parameters.
func noParams(serve func(*api.Request) error) func(*api.Request) error {
	return func(r *api.Request) error {
		if err := r.Query.Done(); err != nil {
			return err
		}
		return serve(r)
	}
}

// withBody serves an administrative request, which has an optional body and no parameters.
func withBody[T any](serve func(*api.Request, T) error) func(*api.Request) error {
	return func(r *api.Request) error {
		var in T
		if err := readOptionalBody(r, jsonbody.Admin, &in); err != nil {
			return err
		}
		return serve(r, in)
	}
}

// respond sends the result of an operation with status 200, or returns its error.
func respond(r *api.Request, result any, err error) error {
	if err != nil {
		return err
	}
	return jsonbody.Send(r, http.StatusOK, result)
}
