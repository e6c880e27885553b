package native

import (
	"iter"
	"slices"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/registry"
)

// readSelection reads the parameters of a read of instances. They must be the last ones to be read.
func readSelection(r *api.Request) (o service.ReadOptions, s registry.Selection, err error) {
	o = readOptions(r)
	s.Tags = r.Query.Texts("tag")
	s.Meta = r.Query.Texts("meta")
	if slices.ContainsFunc(s.Meta, func(m string) bool { return !strings.Contains(m, ":") }) {
		r.Query.Refuse("parameter meta must be key:value")
	}
	if r.Query.Flag("healthy") {
		s.Worst = record.Status_WARNING
	}
	return o, s, r.Query.Done()
}

func (h serviceHandlers) get(r *api.Request) error {
	name := serviceInPath(r)
	o, selection, err := readSelection(r)
	if err != nil {
		return err
	}
	return r.Respond(h.registry.Reader, registry.InstancesQuery(name, o), nil, func(v *registry.View) error {
		if err := v.Exists(name); err != nil {
			return err
		}
		return appendService(r, name, v.Select(name, selection))
	})
}

// first returns the first instance; ok is false if there is none.
func first(instances iter.Seq[registrystate.Instance]) (in registrystate.Instance, ok bool) {
	for in := range instances {
		return in, true
	}
	return in, false
}

// appendService appends a wire.Service. With a selection it may have no instances.
func appendService(r *api.Request, name string, instances iter.Seq[registrystate.Instance]) error {
	var head any = map[string]string{"name": name}
	if in, ok := first(instances); ok {
		fields := convert.Instance(r.Caller(), in)
		fields.Checks = nil
		head = fields
	}
	list, err := jsonbody.BeginArray(r, head, "instances")
	if err != nil {
		return err
	}
	for in := range instances {
		element := convert.Instance(r.Caller(), in)
		element.Name = ""
		if err := list.Add(element); err != nil {
			return err
		}
	}
	list.Close()
	return nil
}

func (h serviceHandlers) list(r *api.Request) error {
	detail := r.Query.Flag("detail")
	o, selection, err := readSelection(r)
	if err != nil {
		return err
	}
	field := "services"
	if detail {
		field = "details" // each field has one type, for generated clients
	}
	return r.Respond(h.registry.Reader, registry.ListQuery(o, selection, !detail), nil, func(v *registry.View) error {
		return jsonbody.AppendArray(r, field, func(list *jsonbody.Array) (err error) {
			for s := range v.Services() {
				instances := v.Select(s.Name, selection)
				if _, ok := first(instances); !ok {
					continue
				}
				if detail {
					list.Next()
					err = appendService(r, s.Name, instances)
				} else {
					err = list.Add(s.Name)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	})
}
