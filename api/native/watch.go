package native

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/convert"
	"github.com/neogan74/konsul/api/internal/jsonbody"
	"github.com/neogan74/konsul/api/internal/sse"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// watches serves GET /watch.
type watches struct {
	svc    *service.Service
	sender *sse.Sender
}

func newWatches(svc *service.Service, keepalive time.Duration) watches {
	return watches{svc, &sse.Sender{Keepalive: keepalive, Instance: appendServiceEvent}}
}

func (h watches) routes() []api.Route {
	read := service.OnEach(acl.Read, acl.Keys, acl.Services)
	return []api.Route{{Method: http.MethodGet, Pattern: "/watch", Serve: h.watch, Permission: read, NoHead: true}}
}

func (h watches) watch(r *api.Request) error {
	o, err := readWatchSubject(r)
	if err != nil {
		return err
	}
	o.From, o.Resume, err = r.Query.Number("from")
	if err != nil {
		return err
	}
	prev, err := r.Query.Flag("prev")
	if err := cmp.Or(err, r.Query.Done()); err != nil {
		return err
	}
	// The header takes precedence, because a browser reconnects with the original URL.
	if id := r.HTTP().Header.Get("Last-Event-ID"); id != "" {
		o.From, err = strconv.ParseUint(id, 10, 64)
		if err != nil {
			return service.BadRequest("Last-Event-ID must be an index")
		}
		o.Resume = true
	}
	w, err := h.svc.Watch(r.Context(), r.Caller(), o)
	if err != nil {
		return err
	}
	defer w.Close()
	h.sender.Send(r, w, prev)
	return nil
}

func readWatchSubject(r *api.Request) (o service.WatchOptions, err error) {
	given := 0
	for param, subject := range map[string]service.WatchSubject{
		"key": service.WatchKey, "prefix": service.WatchPrefix, "service": service.WatchService,
	} {
		if name, ok := r.Query.Text(param); ok {
			o.Subject, o.Name = subject, name
			given++
		}
	}
	all, err := r.Query.Flag("services")
	if all {
		o.Subject = service.WatchServices
		given++
	}
	switch {
	case err != nil:
		return o, err
	case given != 1:
		return o, service.BadRequest("exactly one of the parameters key, prefix, service and services is required")
	case o.Subject == service.WatchService:
		return o, service.CheckName("parameter service", o.Name)
	}
	return o, nil
}

// appendServiceEvent appends an instance to an event. Its field healthy does not include the checks
// of the node, because their changes cause no events of the service.
func appendServiceEvent(r *api.Request, s *record.Service) (err error) {
	r.Out, err = jsonbody.Append(r.Out, convert.Instance(r.Caller(), registry.Instance{Service: s}))
	return err
}
