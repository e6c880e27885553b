package consulcopy

import (
	"io"
	"net/http"

	"github.com/neogan74/konsul/client"
)

// CatalogOf returns Options.Catalog for the cluster of a client with a token. It uses the /v1 API,
// which accepts all fields of Consul's services, and changes its server when the client does.
func CatalogOf(to *client.Client, token string) (*Source, error) {
	address, err := ParseAddress(to.Addresses()[0], false)
	return &Source{
		Address: address, Token: token, HTTP: &http.Client{Transport: throughClient{to}},
		Name: "Konsul", Advice: "`konsul acl self` shows what your token may do",
	}, err
}

// throughClient sends requests that may be repeated to any server of a client.
type throughClient struct{ to *client.Client }

// RoundTrip implements http.RoundTripper.
func (t throughClient) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	return t.to.Forward(r.Context(), client.Forwarded{
		Method: r.Method, URL: r.URL, Header: r.Header, Body: body, Read: r.Method == http.MethodGet, Harmless: true,
	})
}
