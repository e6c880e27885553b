package native

import (
	"context"
	"math"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/tokens"
)

// Resolver answers a DNS query of a caller; see dns.NewResolver.
type Resolver func(ctx context.Context, c *service.Caller, query []byte, udpSize int) ([]byte, error)

// minUDPSize is the size in bytes that every DNS client accepts.
const minUDPSize = 512

var dnsMessage = api.ContentType{"application/dns-message"}

// routes returns DNS over HTTP (RFC 8484). The resolver identifies the caller itself, so that it
// needs no leader.
func (resolve Resolver) routes(t *tokens.Tokens) []api.Route {
	return []api.Route{{
		Method:     http.MethodPost,
		Pattern:    "/dns-query",
		Serve:      resolve.serve,
		Permission: permission.Open,
		ReadOnly:   true,
		Separate:   true,
		CheckToken: t.RefuseUnknown,
	}}
}

func (resolve Resolver) serve(r *api.Request) error {
	size, udp := r.Query.Number("udp_size")
	switch err := r.Query.Done(); {
	case err != nil:
		return err
	case resolve == nil:
		return apierror.New("not_found", "this node answers no DNS queries")
	case udp && (size < minUDPSize || size > math.MaxUint16):
		return apierror.BadRequest("parameter udp_size must be from %d to %d", minUDPSize, math.MaxUint16)
	case r.HTTP().Header.Get("Content-Type") != dnsMessage[0]:
		return api.Unsupported("the content type of a DNS query must be %s", dnsMessage[0])
	}
	if err := r.ReadBody("DNS query", admission.SmallSize); err != nil {
		return err
	}
	answer, err := resolve(r.Context(), r.Caller(), r.Body, int(size))
	if err != nil {
		return err
	}
	return r.Send(http.StatusOK, dnsMessage, answer)
}
