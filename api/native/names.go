package native

import (
	"cmp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/service/apierror"
)

// pathParam returns a parameter of the path.
func pathParam(r *api.Request, name string) (string, error) {
	value, err := r.Param(name)
	if err != nil {
		return "", apierror.BadRequest("malformed %s in the path: %v", name, err)
	}
	return value, nil
}

// pathName returns a parameter of the path that must be a name. subject is for errors.
func pathName(r *api.Request, param, subject string) (string, error) {
	name, err := pathParam(r, param)
	return name, cmp.Or(err, apierror.CheckName(subject, name))
}

func checkInPath(r *api.Request) (string, error) {
	id, err := pathParam(r, "check")
	return id, cmp.Or(err, apierror.CheckID("check id", id))
}

func serviceInPath(r *api.Request) (string, error) { return pathName(r, "name", "service name") }

// nodeInQuery returns the parameter node; otherwise is its default.
func nodeInQuery(r *api.Request, otherwise string) (string, error) {
	name, given := r.Query.Text("node")
	if !given {
		return otherwise, nil
	}
	return name, apierror.CheckName("parameter node", name)
}

// instanceInQuery returns the parameter id; otherwise is its default.
func instanceInQuery(r *api.Request, otherwise string) (string, error) {
	id, given := r.Query.Text("id")
	if !given {
		return otherwise, nil
	}
	return id, apierror.CheckID("parameter id", id)
}
