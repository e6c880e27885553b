// Package document serves GET /export and POST /import, and defines their document:
//
//	{"kv":{KEY:VALUE},"kv_base64":{KEY:VALUE},"nodes":{NAME:NODE},"services":{NAME:SERVICE}}
//
// Names in JSON are text, so keys that are not UTF-8 are in base64. They have their own section, so
// that a key cannot be confused with the base64 of another one. The nodes precede the services that
// name them. format.go has the records.
//
// A document can have any length. Both directions keep only one record in memory.
//
// This package is not meant for other modules: its API may change in any release.
package document

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// The sections of the document.
const (
	sectionKeys       = "kv"
	sectionBinaryKeys = "kv_base64"
	sectionNodes      = "nodes"
	sectionServices   = "services"
)

type handlers struct {
	svc         *service.Service
	readOptions func(*api.Request) service.ReadOptions
}

// Routes returns the routes for the native frontend. readOptions parses the parameters of a
// read that cannot block.
func Routes(svc *service.Service, readOptions func(*api.Request) service.ReadOptions) []api.Route {
	h := handlers{svc, readOptions}
	return []api.Route{
		{
			Method:     http.MethodGet,
			Pattern:    "/export",
			Serve:      h.exportData,
			Permission: permission.OnEach(acl.Read, acl.Keys, acl.Services),
			Downloads:  true,
			NoHead:     true,
		},
		{
			Method:       http.MethodPost,
			Pattern:      "/import",
			Serve:        h.importData,
			Permission:   permission.On(acl.Data, acl.Write),
			TakesMessage: true,
		},
	}
}
