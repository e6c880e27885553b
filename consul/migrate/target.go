package migrate

import (
	"io"
	"net/http"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
)

// CatalogOf returns Options.Catalog for the cluster of a client's configuration. It uses the /v1
// API, which accepts all fields of Consul's services, and has its own connections.
func CatalogOf(cfg client.Config) (*Source, error) {
	to, err := apicall.New(apicall.Config(cfg))
	if err != nil {
		return nil, err
	}
	address, err := ParseAddress(to.Addresses()[0], false)
	return &Source{
		Address: address, HTTP: &http.Client{Transport: anyServer{to}},
		Name: "Konsul", Advice: "`konsul acl self` shows what your token may do",
	}, err
}

// anyServer sends requests that may be repeated to any server of a cluster.
type anyServer struct{ to *apicall.Caller }

// RoundTrip implements http.RoundTripper.
func (t anyServer) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	secret, err := t.to.Secret(r.Context())
	if err != nil {
		return nil, err
	}
	header := r.Header.Clone()
	header.Set("X-Consul-Token", secret)
	return t.to.Forward(r.Context(), apicall.Forwarded{
		Method: r.Method, URL: r.URL, Header: header, Body: body, Read: r.Method == http.MethodGet, Harmless: true,
	})
}
