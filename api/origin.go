package api

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"

	"github.com/neogan74/konsul/internal/fair"
)

// origin is a Request as package service uses it. It implements request.Origin.
type origin Request

func (o *origin) Secret() string {
	if o.route.frontend.Secret == nil {
		return ""
	}
	return o.route.frontend.Secret(o.r)
}

func (o *origin) SignIn() string {
	if o.route.frontend.SignIn == nil {
		return ""
	}
	return o.route.frontend.SignIn(o.r)
}

func (o *origin) Stale() bool {
	return o.route.frontend.Stale != nil && o.route.frontend.Stale((*Request)(o))
}

func (o *origin) FromThisMachine() bool { return !o.s.cfg.LocalProxy && fromThisMachine(o.r) }

func (o *origin) Remote() bool { return o.s.cfg.LocalProxy || proxied(o.r) || !o.s.machine.sent(o.r) }

func (o *origin) Address() (string, error) {
	remote, _ := netip.ParseAddrPort(o.r.RemoteAddr)
	switch ip := remote.Addr().Unmap(); {
	case o.s.cfg.LocalProxy:
		return "", errors.New("http.local_proxy is set")
	case proxied(o.r):
		return "", errors.New("the request has the header of a proxy or uses HTTP/1.0")
	case !ip.IsGlobalUnicast():
		return "", fmt.Errorf("other machines cannot connect to %s", ip)
	case o.s.machine.isGateway(ip):
		return "", fmt.Errorf("the request comes from the gateway %s, as with a published port of Docker", ip)
	default:
		return ip.String(), nil
	}
}

func (o *origin) Host() string { return o.r.Header.Get("X-Konsul-Host") }

func (o *origin) Hash() []byte {
	h := sha256.New()
	fmt.Fprintf(h, "%s %q %s", o.r.Method, o.r.URL.RequestURI(), o.Body)
	return h.Sum(nil)
}

func (o *origin) Client() string { return fair.Address(o.r.RemoteAddr) }
