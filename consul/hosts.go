package consul

import (
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/consul/hostapi"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
)

// hostHandlers serves the routes that host agents call.
type hostHandlers struct {
	catalog    *catalog.Server
	datacenter string
	dnsDomain  string
}

// HostRoutes returns the routes below /hosts, which a server adds to its native API for host
// agents. They tell each agent the datacenter and the DNS domain.
func HostRoutes(svc *service.Service, datacenter, dnsDomain string) []api.Route {
	h := hostHandlers{catalog.NewServer(svc), datacenter, dnsDomain}
	return []api.Route{
		{
			Method:     http.MethodPut,
			Pattern:    "/hosts/{name}",
			Serve:      h.renew,
			Permission: permission.OnNamed(acl.Hosts, acl.Write),
			Separate:   true,
		},
		{
			Method:     http.MethodPost,
			Pattern:    "/hosts/{name}/changes",
			Serve:      h.change,
			Permission: permission.OnEach(acl.Write, acl.Hosts, acl.Services),
			Separate:   true,
		},
		{
			Method:     http.MethodPost,
			Pattern:    "/hosts/{name}/leave",
			Serve:      h.leave,
			Permission: permission.OnNamed(acl.Hosts, acl.Write),
			Separate:   true,
		},
	}
}

func (h hostHandlers) renew(r *api.Request) error {
	var in hostapi.HostRenewal
	name := r.Param("name")
	if err := readBody(r, jsonbody.Small, &in); err != nil {
		return err
	}
	state, err := h.catalog.RenewHost(r.Context(), r.Caller(), name, in)
	state.Datacenter = h.datacenter
	state.DNSDomain = h.dnsDomain
	return respond(r, state, err)
}

func (h hostHandlers) leave(r *api.Request) error {
	var in hostapi.HostLeave
	name := r.Param("name")
	if err := readBody(r, jsonbody.Small, &in); err != nil {
		return err
	}
	return respond(r, struct{}{}, h.catalog.LeaveHost(r.Context(), r.Caller(), name, in))
}

var hostChangeLimits = jsonbody.Limits{
	Subject:  "change",
	Bytes:    2 * registry.MaxRegistrationBody,
	Elements: registry.ListLimit("tags"),
}

func (h hostHandlers) change(r *api.Request) error {
	var in hostapi.HostChange
	name := r.Param("name")
	if err := readBody(r, hostChangeLimits, &in); err != nil {
		return err
	}
	change := catalog.HostChange{
		ID:             in.ID,
		RemoveInstance: in.RemoveInstance,
		RemoveCheck:    in.RemoveCheck,
		KeepTags:       in.KeepTags,
		Failed:         in.Failed,
	}
	given := 0
	for _, size := range []int{len(in.Instance), len(in.Check), len(in.RemoveInstance), len(in.RemoveCheck)} {
		if size > 0 {
			given++
		}
	}
	var err error
	switch {
	case given != 1:
		return apierror.BadRequest("set exactly one of instance, check, remove_instance and remove_check " +
			"in each change")
	case in.Instance != nil:
		change.Instance = new(record.Service)
		err = decodeRecord(in.Instance, change.Instance)
		if err == nil {
			change.Instance.Extra, err = convert.ParseExtra(change.Instance.Extra)
		}
	case in.Check != nil:
		change.Check = new(record.Check)
		err = decodeRecord(in.Check, change.Check)
	}
	if err != nil {
		return apierror.BadRequest("malformed record: %.200v", err)
	}
	return respond(r, struct{}{}, h.catalog.ChangeHost(r.Context(), r.Caller(), name, change))
}

// decodeRecord ignores unknown fields, because an agent may be newer than the servers.
func decodeRecord(b []byte, m proto.Message) error {
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, m)
}

// readBody decodes the body of a request whose parameters have all been read.
func readBody(r *api.Request, l jsonbody.Limits, v any) error {
	if err := r.Query.Done(); err != nil {
		return err
	}
	return jsonbody.Read(r, l, v)
}

// respond sends the result of an operation with status 200, or returns its error.
func respond(r *api.Request, result any, err error) error {
	if err != nil {
		return err
	}
	return jsonbody.Send(r, http.StatusOK, result)
}
