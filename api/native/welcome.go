package native

import (
	"bytes"
	"html/template"
	"net/http"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
)

// welcomePage is the page that a browser shows for a node's address.
var welcomePage = template.Must(template.New("welcome").Parse(`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Konsul</title>
<style>
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
body { max-width: 44rem; margin: 3rem auto; padding: 0 1rem }
code, pre { font: 0.9em ui-monospace, monospace }
pre { padding: 0.75rem 1rem; border: 1px solid; border-radius: 0.4rem; overflow-x: auto }
</style>
<h1>Konsul</h1>
<p>This is node <code>{{.Node}}</code> of a Konsul cluster, version {{.Version}}:
a replicated key-value store and service registry. Programs talk to this address over HTTP.</p>
<pre>curl -X PUT -d hello {{.URL}}
curl {{.URL}}</pre>
<ul>
<li><a href="ui/">/ui/</a>: the console</li>
<li><a href="cluster/status">/cluster/status</a>: the members and who leads</li>
<li><a href="health">/health</a>: this node's state, its disk and its data</li>
<li><a href="kv">/kv</a>: the keys</li>
<li><a href="services?detail=true">/services</a>: the services</li>
<li><a href="openapi.json">/openapi.json</a>: this API as an OpenAPI document</li>
<li><a href="metrics">/metrics</a>: for Prometheus</li>
</ul>
<p>Documentation: <a href="https://github.com/neogan74/konsul">github.com/neogan74/konsul</a></p>
</html>
`))

// welcome handles GET /.
func (h monitoringHandlers) welcome(r *api.Request) error {
	version := h.svc.Admin.Config().Version
	if !strings.Contains(r.HTTP().Header.Get("Accept"), "text/html") {
		return jsonbody.Send(r, http.StatusOK, struct {
			Message string `json:"message"`
			Version string `json:"version"`
		}{
			Message: "This is a node of Konsul, a key-value store and service registry. " +
				"Try /kv, /services, /cluster/status, /health or /openapi.json; see https://github.com/neogan74/konsul",
			Version: version,
		})
	}
	url := "http://" + r.HTTP().Host
	switch {
	case !r.Direct(): // a proxy may have changed the scheme, the host and the path
		url = "URL-OF-THIS-PAGE"
	case r.HTTP().TLS != nil:
		url = "https://" + r.HTTP().Host
	}
	url = wire.ShellQuote(url + "/kv/greeting")
	var page bytes.Buffer
	err := welcomePage.Execute(&page, struct{ Node, Version, URL string }{h.svc.NodeID(), version, url})
	if err != nil {
		return err
	}
	r.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	return r.Send(http.StatusOK, api.HTML, page.Bytes())
}
