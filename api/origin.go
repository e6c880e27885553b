package api

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/neogan74/konsul/api/internal/limit"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/apierror"
)

// origin is a Request as package service uses it. It implements service.Origin.
type origin Request

func (o *origin) Secret() string { return o.route.surface.Secret(o.r) }

func (o *origin) Stale() bool {
	return o.route.surface.Stale != nil && o.route.surface.Stale((*Request)(o))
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

func (o *origin) Client() string { return limit.Address(o.r.RemoteAddr).String() }

func (o *origin) Admit() error { return (*Request)(o).admit() }

func (o *origin) Expect(n int) error { return (*Request)(o).Expect(n) }

func (o *origin) Hold(n int) { (*Request)(o).Hold(n) }

// TakeTurn bounds how many responses are built at a time, because their memory is not charged yet.
func (o *origin) TakeTurn() error {
	if o.turn || o.route.Exempt {
		return nil
	}
	select {
	case o.s.turns <- struct{}{}:
		o.turn = true
		return nil
	case <-o.r.Context().Done():
		return apierror.ErrClientGone
	}
}

func (o *origin) EndTurn() { (*Request)(o).endTurn() }

func (o *origin) ExtendDeadlines(d time.Duration) { (*Request)(o).ExtendDeadlines(d) }

// EnterWaiting counts the request for MaxWaiting instead of MaxInFlight, until its response is
// sent. While it waits it only takes a connection and little memory.
func (o *origin) EnterWaiting() (leave func(), err error) {
	r := (*Request)(o)
	if r.s.service.Draining() {
		return nil, apierror.ErrDraining
	}
	if r.waiting == nil {
		r.waiting, err = r.s.limits.Wait(limit.Address(r.r.RemoteAddr), r.token())
		if err != nil {
			return nil, err
		}
	}
	r.release()
	r.endTurn()
	return r.untimed(func() {}), nil
}

func (o *origin) TakeSlot(j service.Job) (leave func(), err error) {
	r := (*Request)(o)
	r.slot, err = r.s.slots[j].Take(r.conn)
	if err != nil {
		return nil, err
	}
	return r.untimed(r.slot.Free), nil
}

// untimed returns a function that calls done. The time until then does not count in the metrics.
func (r *Request) untimed(done func()) func() {
	begin := time.Now()
	return func() {
		r.waited += time.Since(begin)
		done()
	}
}

// admit counts the request and refuses it if too many are in progress.
func (r *Request) admit() error {
	if r.route.Exempt || r.counted.InFlight() {
		return nil
	}
	if err := r.s.limits.Begin(&r.counted, limit.Address(r.r.RemoteAddr)); err != nil {
		return err
	}
	return r.s.limits.BeginForToken(&r.counted, r.token())
}

// release takes the request out of the count of admit.
func (r *Request) release() { r.s.limits.End(&r.counted) }

// token returns the request's token as a client; zero if it has none, or is not authorized yet.
func (r *Request) token() limit.Client {
	if t := r.caller.Token(); t != nil {
		return limit.Token(t.ID)
	}
	return limit.Client{}
}
