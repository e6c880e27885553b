package native

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/admin"
)

// diagnosisHandlers serves the routes below /debug. They work without a leader, and the reads also
// on an overloaded node.
type diagnosisHandlers struct{ admin *admin.Admin }

func (h diagnosisHandlers) routes() []api.Route {
	p := admin.Diagnosis
	return []api.Route{
		{
			Method:     http.MethodGet,
			Pattern:    "/debug/pprof/{name}",
			Serve:      h.profile,
			Permission: p,
			Local:      true,
			Exempt:     true,
			NoHead:     true,
		},
		{Method: http.MethodGet, Pattern: "/debug/config", Serve: h.options, Permission: p, Local: true, Exempt: true},
		{
			Method:     http.MethodGet,
			Pattern:    "/debug/log-level",
			Serve:      h.logLevel,
			Permission: p,
			Local:      true,
			Exempt:     true,
		},
		{
			Method:     http.MethodPut,
			Pattern:    "/debug/log-level",
			Serve:      withBody(h.setLogLevel),
			Permission: p,
			Local:      true,
		},
	}
}

func (h diagnosisHandlers) profile(r *api.Request) error {
	seconds := profileSeconds(r)
	gc, _ := r.Query.Number("gc")
	debug, _ := r.Query.Number("debug")
	if err := r.Query.Done(); err != nil {
		return err
	}
	o := admin.ProfileOptions{Name: r.Param("name"), Seconds: seconds, Debug: debug, GC: gc > 0}
	return h.admin.Profile(r.Context(), r.Caller(), o, func(profile []byte) error {
		if o.Text() {
			return r.Send(http.StatusOK, api.Text, profile)
		}
		return r.Send(http.StatusOK, api.Bytes, profile)
	})
}

// profileSeconds accepts fractions, because a trace of a busy node grows fast.
func profileSeconds(r *api.Request) float64 {
	seconds, err := strconv.ParseFloat(cmp.Or(r.Query.Text("seconds"), "0"), 64)
	if err != nil {
		r.Query.Refuse("parameter seconds must be a number")
	}
	return seconds
}

func (h diagnosisHandlers) options(r *api.Request) error {
	text, err := h.admin.Options(r.Caller())
	if err := cmp.Or(err, r.Query.Done()); err != nil {
		return err
	}
	return r.Send(http.StatusOK, api.Text, []byte(text))
}

func (h diagnosisHandlers) logLevel(r *api.Request) error {
	level, err := h.admin.LogLevel(r.Caller())
	return respond(r, level, cmp.Or(err, r.Query.Done()))
}

func (h diagnosisHandlers) setLogLevel(r *api.Request, in wire.LogLevel) error {
	return respond(r, in, h.admin.SetLogLevel(r.Caller(), in))
}
