package compare

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/neogan74/konsul/internal/security/certs"
)

// access has the credentials for a system. The zero value is for a system without TLS and tokens.
type access struct {
	// tls is nil for plain text.
	tls *tls.Config
	// token is sent with every request to the HTTP interface, if not empty.
	token string
	// cert, key and ca are the files of the members' certificate and its authority.
	cert, key, ca string
	// client is nil if each request has its own connection, and ten seconds.
	client *http.Client
}

// newAccess creates an authority, and a certificate for members with these names.
func newAccess(dir string, names []string) (*access, error) {
	root, err := certs.NewAuthority()
	if err != nil {
		return nil, err
	}
	authority, err := certs.ParseAuthority(root)
	if err != nil {
		return nil, err
	}
	member, err := authority.Server(names, 24*time.Hour)
	if err != nil {
		return nil, err
	}
	a := &access{
		cert: filepath.Join(dir, "cert.pem"),
		key:  filepath.Join(dir, "key.pem"),
		ca:   filepath.Join(dir, "ca.pem"),
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	for path, b := range map[string][]byte{a.cert: member.Cert, a.key: member.Key, a.ca: root.Cert} {
		if err := os.WriteFile(path, b, 0o600); err != nil {
			return nil, err
		}
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(root.Cert)
	a.tls = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	return a, nil
}

func (a *access) scheme() string {
	if a.tls != nil {
		return "https://"
	}
	return "http://"
}

// suffix is the end of the system's name.
func (a *access) suffix() string {
	if a.tls != nil {
		return secureSuffix
	}
	return ""
}

// request sends a JSON body to a member and decodes the response into result, unless that is nil.
func (a *access) request(ctx context.Context, method, url string, body, result any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return err
	}
	b, err = a.send(ctx, method, url, b)
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(b, result)
}

// send returns the body of a member's successful response.
func (a *access) send(ctx context.Context, method, url string, body []byte) ([]byte, error) {
	response, err := a.open(ctx, method, url, body, 10*time.Second)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	return io.ReadAll(response)
}

// open is send for a response that the caller reads. A timeout of 0 means none.
func (a *access) open(
	ctx context.Context, method, url string, body []byte, timeout time.Duration,
) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if a.token != "" {
		req.Header.Set("Authorization", "Bearer "+a.token)
	}
	once := &http.Transport{TLSClientConfig: a.tls, DisableKeepAlives: true}
	resp, err := cmp.Or(a.client, &http.Client{Transport: once, Timeout: timeout}).Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 200)) // the status is the error
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return resp.Body, nil
}
