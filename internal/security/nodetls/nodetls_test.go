package nodetls

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// own writes the three files of a certificate issued by the operator's own authority.
func own(t *testing.T, change func(*x509.Certificate)) Config {
	t.Helper()
	a, err := newAuthority(make([]byte, ed25519.SeedSize))
	if err != nil {
		t.Fatal(err)
	}
	public, key, _ := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "n1"},
		DNSNames:    []string{"host.example", Name},
		NotBefore:   always,
		NotAfter:    forever,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	change(template)
	cert, err := sign(template, a.cert, public, a.key)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	block := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return Config{
		Cert: write(t, "cert.pem", block("CERTIFICATE", cert.Raw)), Key: write(t, "key.pem", block("PRIVATE KEY", der)),
		CA: write(t, "ca.pem", block("CERTIFICATE", a.cert.Raw)),
	}
}

// The secret must give the same authority on every node and in every version.
func TestTheSecretGivesTheSameAuthorityForEver(t *testing.T) {
	path := write(t, "secret", strings.Repeat("A", 43)+"=\n")
	keys, err := encryption.ReadKeyFile(path)
	if err != nil {
		t.Fatal(err)
	}
	a, err := newAuthority(keys.Derive(purpose)[0])
	if err != nil {
		t.Fatal(err)
	}
	again, err := newAuthority(keys.Derive(purpose)[0])
	if err != nil || !again.cert.Equal(a.cert) {
		t.Errorf("another certificate at each start: %v", err)
	}
	if name := a.cert.Subject.CommonName; name != "Konsul cluster 55627d31c2995b05" {
		t.Errorf("nodes of earlier versions have another authority than %q", name)
	}
}

func TestCertificatesThatNoNodeMayHave(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*x509.Certificate)
		want   string
	}{
		"of a client":             {func(c *x509.Certificate) { c.DNSNames = []string{"host.example"} }, Name},
		"with a wildcard":         {func(c *x509.Certificate) { c.DNSNames = []string{"*.konsul"} }, Name},
		"without an id":           {func(c *x509.Certificate) { c.Subject = pkix.Name{} }, "common name"},
		"for servers only":        {func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }, "key usage"},
		"that has expired":        {func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }, "expired"},
		"of another node":         {func(c *x509.Certificate) { c.Subject.CommonName = "n2" }, `"n2"`},
		"that is as it has to be": {func(*x509.Certificate) {}, ""},
	} {
		creds, err := Open(own(t, c.change))
		if err == nil {
			err = creds.Check("n1")
		}
		if (c.want == "" && err != nil) || (c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want))) {
			t.Errorf("a certificate %s: %v", name, err)
		}
	}
}

func TestAConnectionEndsWhenItsSecretIsWithdrawn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := encryption.NewKeyLine()
		path, other := write(t, "secret", first), write(t, "secret", first)
		server, err := Open(Config{ClusterKey: path})
		if err != nil {
			t.Fatal(err)
		}
		client, err := Open(Config{ClusterKey: other})
		if err != nil {
			t.Fatal(err)
		}
		a, b := net.Pipe()
		go func() {
			if conn, err := client.Client(b, "client"); err == nil {
				_, _ = io.Copy(conn, conn)
			}
			_ = b.Close()
		}()
		conn, peer, err := server.Server(a, "server")
		if err != nil || peer != "client" {
			t.Fatal(peer, err)
		}
		defer conn.Close()
		say := func() error {
			if _, err := conn.Write([]byte("x")); err != nil {
				return err
			}
			_, err := conn.Read(make([]byte, 1))
			return err
		}
		for _, lines := range []string{encryption.NewKeyLine() + first, encryption.NewKeyLine()} {
			if err := os.WriteFile(path, []byte(lines), 0o600); err != nil {
				t.Fatal(err)
			}
			if changed, err := server.Reload(); err != nil || !changed {
				t.Fatal(changed, err)
			}
			for _, wait := range []time.Duration{0, 14 * time.Second} {
				time.Sleep(wait)
				if err := say(); err != nil {
					t.Fatalf("requests in progress do not get their time: %v", err)
				}
			}
			time.Sleep(2 * time.Second)
			err := say()
			if strings.Contains(lines, first) != (err == nil) || (err != nil && !errors.Is(err, ErrWithdrawn)) {
				t.Errorf("afterwards: %v", err)
			}
		}
	})
}

func TestFilesThatAreRefused(t *testing.T) {
	line := encryption.NewKeyLine()
	for name, c := range map[string]struct {
		text string
		mode os.FileMode
		want string
	}{
		"readable by all":     {line, 0o644, "chmod 600"},
		"writable by a group": {line, 0o660, "chmod 600"},
		"no secret":           {"# nothing\n", 0o600, "konsul keygen"},
		"half a secret":       {line[:20], 0o600, "line 1"},
	} {
		path := write(t, "secret", c.text)
		if err := os.Chmod(path, c.mode); err != nil {
			t.Fatal(err)
		}
		_, err := Open(Config{ClusterKey: path})
		if err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), path) ||
			strings.Contains(err.Error(), line[:20]) {
			t.Errorf("%s: %v", name, err)
		}
	}
	path := write(t, "secret", line)
	if err := os.Chmod(path, 0o440); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{ClusterKey: path}); err != nil {
		t.Errorf("a secret that an orchestrator gives to the process's group: %v", err)
	}
}

// handshake returns the error of the server for a client with this configuration.
func handshake(server *Credentials, client *tls.Config) error {
	a, b := net.Pipe()
	defer a.Close()
	go func() {
		_, _ = io.Copy(io.Discard, tls.Client(b, client))
		_ = b.Close()
	}()
	_, _, err := server.Server(a, "server")
	return err
}

func TestTheSecretWorksForEverAndOnlyWithTLS13(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		path := write(t, "secret", encryption.NewKeyLine())
		creds, err := Open(Config{ClusterKey: path})
		if err != nil {
			t.Fatal(err)
		}
		client, err := creds.current.Load().config("server")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		if _, err := creds.Reload(); err == nil {
			t.Error("a missing file is no error")
		}
		time.Sleep(100 * 365 * 24 * time.Hour)
		if err := handshake(creds, client); err != nil {
			t.Errorf("after a failed reload and a century: %v", err)
		}
		old := client.Clone()
		old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
		if err := handshake(creds, old); err == nil {
			t.Error("the node accepts TLS 1.2")
		}
	})
}
