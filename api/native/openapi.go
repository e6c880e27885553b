package native

import (
	_ "embed"
	"fmt"
	"net/http"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/service/permission"
)

//go:embed openapi.yaml
var openAPISource []byte

// openAPIJSON converts the document on first use, because most nodes never serve it.
var openAPIJSON = sync.OnceValues(func() ([]byte, error) {
	var document any
	if err := yaml.Unmarshal(openAPISource, &document); err != nil {
		return nil, fmt.Errorf("parsing openapi.yaml: %w", err)
	}
	return jsonbody.Append(nil, document)
})

func openAPIRoutes() []api.Route {
	return []api.Route{
		{Method: http.MethodGet, Pattern: "/openapi.json", Serve: serveOpenAPI, Permission: permission.Open},
	}
}

func serveOpenAPI(r *api.Request) error {
	document, err := openAPIJSON()
	if err != nil {
		return err
	}
	return r.Send(http.StatusOK, api.JSON, document)
}
