package helm

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// service returns a transport that connects to a random endpoint of the client Service.
func (c *cluster) service() *http.Transport {
	transport := &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(addr)
		c.mu.Lock()
		ip := c.endpoints[rand.N(len(c.endpoints))]
		c.mu.Unlock()
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(ip, port))
	}}
	if c.ca != nil {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(c.ca.Data["ca.crt"]))
	}
	c.t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// request sends one request and never repeats it. Every status but 2xx is an error.
func request(transport *http.Transport, method, url, token string) error {
	r, err := http.NewRequest(method, url, strings.NewReader("value"))
	if err != nil {
		return err
	}
	if token != "" {
		r.Header.Set("X-Konsul-Token", token)
	}
	response, err := (&http.Client{Transport: transport, Timeout: waitTimeout}).Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, body)
	}
	return err
}

func TestARollingUpdateFailsAndLosesNoWrite(t *testing.T) {
	c := newCluster(t, render(t, ""), "cluster.local")
	c.install()
	api, token := "https://"+c.client.Name+"."+namespace+":8500", string(c.secret.Data["admin.token"])
	require.ErrorContains(t, request(c.service(), "GET", "http://konsul:8500/health/live", ""), "400")
	require.ErrorContains(t, request(c.service(), "PUT", api+"/kv/a", ""), "401")
	require.ErrorContains(t, request(c.service(), "GET", api+"/metrics", ""), "401")

	// One writer keeps its connection, and the other opens one for each write.
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	var written [2][]string
	for w := range written {
		transport := c.service()
		transport.DisableKeepAlives = w == 1
		writers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("w/%d/%06d", w, n)
				if !assert.NoError(t, request(transport, "PUT", api+"/kv/"+key, token)) {
					return
				}
				written[w] = append(written[w], key)
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	c.update(render(t, "env: {KONSUL_LOG_FORMAT: json}"))
	cancel()
	writers.Wait()

	want := append(written[0], written[1]...)
	t.Logf("%d writes", len(want))
	require.NotEmpty(t, want)
	for i := range c.pods {
		assert.Equal(t, want, strings.Fields(c.konsul(i, "kv", "list", "w/")))
	}
}

func TestOneReplicaGrowsToThreeAndLosesItsVolume(t *testing.T) {
	c := newCluster(t, render(t, "replicas: 1"), "cluster.local")
	c.install()
	c.konsul(0, "kv", "put", "color", "blue")
	c.release = render(t, "")
	c.install()
	assert.Equal(t, "blue", c.konsul(2, "kv", "get", "color"))

	// The first pod, too, joins the others after the loss of its volume.
	c.stop(0)
	require.NoError(t, os.RemoveAll(filepath.Join(c.dir, "data-konsul-0")))
	c.konsul(1, "cluster", "leave", "konsul-0")
	c.install()
	assert.Equal(t, "blue", c.konsul(0, "kv", "get", "color"))
}

func TestPodsWithHTTPSEncryptionDNSAndMetrics(t *testing.T) {
	r := render(t, "{existingSecret: keys, encryption: true, httpsSecret: certificate, dns: true, serviceMonitor: "+
		"{enabled: true}}")
	c := newCluster(t, r, "cluster.local")
	konsul, certs := os.Getenv("KONSUL_TEST_BINARY"), t.TempDir()
	run(t, konsul, "tls", "ca", "-o", certs)
	run(t, konsul, "tls", "cert", "konsul.shop.svc", "*.konsul-nodes.shop.svc.cluster.local", "-o", certs)
	read := func(name string) []byte { return []byte(run(t, "cat", filepath.Join(certs, name))) }
	// As with cert-manager, the authority is only in ca.crt.
	leaf := run(t, "sed", "/END CERTIFICATE/q", filepath.Join(certs, "konsul.shop.svc.pem"))
	c.secrets["certificate"] = map[string][]byte{
		"tls.crt": []byte(leaf),
		"tls.key": read("konsul.shop.svc-key.pem"),
		"ca.crt":  read("ca.pem"),
	}
	c.secrets["keys"] = map[string][]byte{"cluster.key": []byte(run(t, konsul, "keygen", "--cluster")),
		"admin.token": []byte(run(t, konsul, "keygen")), "encryption.key": []byte(run(t, konsul, "keygen"))}
	c.install()

	c.konsul(0, "kv", "put", "color", "ultramarine")
	assert.Equal(t, "ultramarine", c.konsul(1, "kv", "get", "color"))
	assert.Empty(t,
		run(t, "sh", "-c", `grep -rl ultramarine "$1"; test $? = 1`, "sh", filepath.Join(c.dir, "data-konsul-0")))
	c.konsul(0, "backup", "save", "monday.snap")

	scrape := r.monitor.Spec.Endpoints[0]
	transport := c.service()
	transport.TLSClientConfig = &tls.Config{ServerName: scrape.TLSConfig.ServerName, RootCAs: x509.NewCertPool()}
	transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(
		c.secrets[scrape.TLSConfig.CA.Secret.Name][scrape.TLSConfig.CA.Secret.Key])
	assert.NoError(t, request(transport, "GET",
		fmt.Sprintf("%s://%s:%d/metrics", scrape.Scheme, c.pods[0].ip, r.port(t, scrape.Port)), ""))

	dns, err := net.DialTimeout("tcp", fmt.Sprint(c.pods[0].ip, ":", r.port(t, "dns-tcp")), waitTimeout)
	require.NoError(t, err)
	dns.Close()
}
