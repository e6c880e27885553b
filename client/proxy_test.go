package client_test

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

// TestAProxyIsNamed checks that errors between the client and the node name the proxy.
func TestAProxyIsNamed(t *testing.T) {
	for name, tc := range map[string]struct {
		proxy respondFunc // nil = there is no listener
		says  string      // P stands for the proxy
	}{
		"an error page":       {says(502, "<html>"), "the proxy P responded instead of node.example:8500: Bad Gateway"},
		"a page":              {says(200, "<html>"), "the proxy P responded instead of node.example:8500"},
		"no response":         {hangUp, "no response from node.example:8500 through the proxy P"},
		"a proxy that is off": {nil, "cannot connect to node.example:8500 through the proxy P"},
		"Konsul's own error":  {failure(403, "forbidden"), "it is forbidden (forbidden, HTTP 403)"},
	} {
		t.Run(name, func(t *testing.T) {
			at := "http://" + testkit.Addr(t)
			if tc.proxy != nil {
				at = newDouble(t, tc.proxy).URL
			}
			proxy, err := url.Parse(at)
			if err != nil {
				t.Fatal(err)
			}
			c := newClient(t, client.Config{Addresses: []string{"node.example"}, RetryTimeout: -1,
				HTTPClient: &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(proxy)}}})
			_, err = c.Get(testkit.Context(t), "k")
			var failed *client.Error
			if !errors.As(err, &failed) || !strings.Contains(err.Error(), strings.ReplaceAll(tc.says, "proxy P", "proxy "+proxy.Host)) {
				t.Errorf("error %v", err)
			}
			if named := failed != nil && failed.Proxy == proxy.Host; named != strings.Contains(tc.says, "the proxy P") {
				t.Errorf("proxy %q", failed.Proxy)
			}
		})
	}
}
