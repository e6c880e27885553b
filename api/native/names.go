package native

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/apierror"
)

// These functions leave the error for an invalid name to Query.Done.

// pathName returns a parameter of the path that must be a name. subject is for errors.
func pathName(r *api.Request, param, subject string) string {
	name := r.Param(param)
	r.Query.Check(apierror.CheckName(subject, name))
	return name
}

func checkInPath(r *api.Request) string {
	id := r.Param("check")
	r.Query.Check(apierror.CheckID("check id", id))
	return id
}

func serviceInPath(r *api.Request) string { return pathName(r, "name", "service name") }

// nodeInQuery returns the parameter node; otherwise is its default.
func nodeInQuery(r *api.Request, otherwise string) string {
	name, given := r.Query.Lookup("node")
	if !given {
		return otherwise
	}
	r.Query.Check(apierror.CheckName("parameter node", name))
	return name
}

// instanceInQuery returns the parameter id; otherwise is its default.
func instanceInQuery(r *api.Request, otherwise string) string {
	id, given := r.Query.Lookup("id")
	if !given {
		return otherwise
	}
	r.Query.Check(apierror.CheckID("parameter id", id))
	return id
}
