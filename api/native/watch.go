package native

import (
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/sse"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/watches"
)

// watchHandlers serves GET /watch.
type watchHandlers struct {
	svc    *service.Service
	sender *sse.Sender
}

func newWatches(svc *service.Service, keepalive time.Duration) watchHandlers {
	return watchHandlers{svc, &sse.Sender{Keepalive: keepalive, Instance: appendServiceEvent}}
}

func (h watchHandlers) routes() []api.Route {
	read := permission.OnEach(acl.Read, acl.Keys, acl.Services)
	return []api.Route{{Method: http.MethodGet, Pattern: "/watch", Serve: h.watch, Permission: read, NoHead: true}}
}

func (h watchHandlers) watch(r *api.Request) error {
	o := readWatchSubject(r)
	if r.Query.Flag("state") {
		o.State = readWatchState(r, o.Subject)
	} else {
		o.From, o.Resume = readWatchStart(r)
	}
	wait, ends := r.Query.Duration("wait")
	stream := sse.Options{Prev: r.Query.Flag("prev")}
	if err := r.Query.Done(); err != nil {
		return err
	}
	w, err := h.svc.Watches.Start(r.Context(), r.Caller(), o)
	if err != nil {
		return err
	}
	defer w.Close()
	if ends { // for clients that return only a complete response, as most generated ones do
		stream.End = time.Now().Add(wait)
	}
	h.sender.Send(r, w, stream)
	return nil
}

// readWatchStart returns the state after which a watch starts, if the request names one.
func readWatchStart(r *api.Request) (from wire.Point, given bool) {
	text, given := r.Query.Lookup("from")
	if text != "0" { // index 0 cannot be read, but a watch can start after it
		from = r.Query.Point("from")
	}
	id := r.HTTP().Header.Get("Last-Event-ID")
	if id == "" {
		return from, given
	}
	// The header takes precedence, because a browser reconnects with the original URL.
	index, err := strconv.ParseUint(id, 10, 64)
	if err != nil {
		r.Query.Refuse("Last-Event-ID must be an index")
	}
	return wire.Point{Index: index}, true
}

// readWatchState returns the options of a watch that begins with the keys of its prefix.
func readWatchState(r *api.Request, subject watches.Subject) *watches.StateOptions {
	if subject != watches.Prefix {
		r.Query.Refuse("parameter state needs prefix: follow a key or a service with blocking reads")
	}
	if _, given := r.Query.Lookup("from"); given {
		r.Query.Refuse("parameters state and from exclude each other: resume with the header Last-Event-ID")
	}
	read := readConsistency(r)
	lastID := r.HTTP().Header.Get("Last-Event-ID")
	return &watches.StateOptions{LastID: lastID, Stale: read.Stale, MaxStale: read.MaxStale}
}

// isEventSource reports whether a request is that of an EventSource for a watch with a state.
func isEventSource(r *api.Request) bool {
	return r.HTTP().URL.Path == "/watch" && r.HTTP().Header.Get("Accept") == api.Events[0] && r.Query.Flag("state")
}

func readWatchSubject(r *api.Request) (o watches.Options) {
	given := 0
	for param, subject := range map[string]watches.Subject{
		"key": watches.Key, "prefix": watches.Prefix, "service": watches.Service,
	} {
		if name, ok := r.Query.Lookup(param); ok {
			o.Subject = subject
			o.Name = name
			given++
		}
	}
	if r.Query.Flag("services") {
		o.Subject = watches.Services
		given++
	}
	switch {
	case given != 1:
		r.Query.Refuse("exactly one of the parameters key, prefix, service and services is required")
	case o.Subject == watches.Service:
		r.Query.Check(apierror.CheckName("parameter service", o.Name))
	}
	return o
}

// appendServiceEvent appends the instance of an event.
func appendServiceEvent(r *api.Request, e *fsm.Event) (err error) {
	in := registry.Instance{Service: e.Service, NodeStatus: e.NodeStatus}
	r.Out, err = jsonbody.Append(r.Out, convert.Instance(r.Caller(), in))
	return err
}
