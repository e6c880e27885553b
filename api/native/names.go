package native

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/apierror"
)

// pathName returns a parameter of the path that must be a name. subject is for errors.
func pathName(r *api.Request, param, subject string) (string, error) {
	name := r.Param(param)
	return name, apierror.CheckName(subject, name)
}

func checkInPath(r *api.Request) (string, error) {
	id := r.Param("check")
	return id, apierror.CheckID("check id", id)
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
