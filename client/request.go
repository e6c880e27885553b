package client

import (
	"context"
	"io"
	"net/http"

	"github.com/neogan74/konsul/client/apicall"
)

// request is one call of the API. It is not an alias, because options.go gives it methods. The
// functions in this file pass it to package apicall.
type request apicall.Request

// call sends a request, with retries where that is safe, and decodes the response into out.
func (c *Client) call(ctx context.Context, req *request, out any) error {
	return c.caller.Call(ctx, (*apicall.Request)(req), out)
}

// fetch is Client.call for a response of type T.
func (c *Client) fetch[T any](ctx context.Context, req *request) (result T, err error) {
	err = c.call(ctx, req, &result)
	return result, err
}

// getRequest returns a read without options.
func getRequest(path string) *request {
	return &request{Method: http.MethodGet, Path: path, Read: true}
}

// do is call for a response that need not be JSON.
func (c *Client) do(ctx context.Context, req *request) (*apicall.Response, error) {
	return c.caller.Do(ctx, (*apicall.Request)(req))
}

func (c *Client) download(ctx context.Context, req *request, w io.Writer) (int64, error) {
	return c.caller.Download(ctx, (*apicall.Request)(req), w, nil)
}

func (c *Client) upload(ctx context.Context, req *request, body io.Reader) (*apicall.Response, error) {
	return c.caller.Upload(ctx, (*apicall.Request)(req), body)
}

func (c *Client) openStream(ctx context.Context, req *request) (resp *http.Response, leave func(), err error) {
	return c.caller.OpenStream(ctx, (*apicall.Request)(req))
}

// decode reads the JSON of the response to r.
func (r *request) decode(resp *apicall.Response, into any) error {
	return resp.Decode((*apicall.Request)(r), into)
}
