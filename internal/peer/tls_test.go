package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/nodetls"
	"github.com/neogan74/konsul/internal/testkit"
)

const form = 210 // a method for nodes of other clusters

// secret writes a file with these lines.
func secret(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "cluster.key")
	put(t, path, lines...)
	return path
}

func put(t *testing.T, path string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(strings.Join(lines, "")), 0o600); err != nil {
		t.Fatal(err)
	}
}

func credentials(t *testing.T, path string, permissive bool) *nodetls.Credentials {
	t.Helper()
	c, err := nodetls.Open(nodetls.Config{ClusterKey: path, Permissive: permissive})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// secured starts a node that serves echo and counts the calls.
func secured(t *testing.T, creds *nodetls.Credentials) *Listener {
	t.Helper()
	s := NewServer()
	s.Handle(echo, wideBounds, func(_ context.Context, from string, body []byte) ([]byte, error) {
		return append([]byte(from+":"), body...), nil
	})
	s.HandleForming(form, wideBounds, func(_ context.Context, from string, _ []byte) ([]byte, error) {
		return []byte(from), nil
	})
	l, err := Listen(Options{
		BindAddr: "127.0.0.1:0",
		Identity: who{"server", "c"},
		TLS:      creds,
		Logger:   hclog.NewNullLogger(),
	}, s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func ask(t *testing.T, l *Listener, id string, creds *nodetls.Credentials) error {
	t.Helper()
	c := NewClient(&Dialer{Identity: who{id, "c"}, TLS: creds})
	defer c.Close()
	got, err := c.Call(testkit.Context(t), "server", l.Addr().String(), echo, []byte("x"))
	if err == nil && string(got) != id+":x" {
		t.Errorf("response %q", got)
	}
	return err
}

func TestOnlyTheSecretLetsNodesTalk(t *testing.T) {
	ours, other := encryption.NewKeyLine(), encryption.NewKeyLine()
	l := secured(t, credentials(t, secret(t, ours), false))
	if err := ask(t, l, "client", credentials(t, secret(t, ours), false)); err != nil {
		t.Error(err)
	}
	err := ask(t, l, "client", credentials(t, secret(t, other, ours), false))
	if !errors.Is(err, nodetls.ErrUntrusted) {
		t.Error("a node of another cluster was let in")
	}
	if err := ask(t, l, "client", nil); err == nil {
		t.Error("a node without TLS was let in")
	}
	err = ask(t, secured(t, nil), "client", credentials(t, secret(t, ours), false))
	if !errors.Is(err, nodetls.ErrPlainText) {
		t.Errorf("a node without TLS was taken for one with: %v", err)
	}
}

// as claims another id in the handshake than in the certificate.
type as struct {
	who
	calls int
}

func (a *as) NodeID() string {
	a.calls++
	if a.calls == 1 {
		return "honest"
	}
	return a.who.node
}

func TestANodeSpeaksForItselfOnly(t *testing.T) {
	path := secret(t, encryption.NewKeyLine())
	l := secured(t, credentials(t, path, false))
	// The certificate is issued for the first id that is requested.
	d := &Dialer{Identity: &as{who: who{"victim", "c"}, calls: 1}, TLS: credentials(t, path, false)}
	if _, _, err := d.Dial(testkit.Context(t), l.Addr().String(), KindRaft); err != nil {
		t.Fatal(err)
	}
	d = &Dialer{Identity: &as{who: who{"victim", "c"}}, TLS: credentials(t, path, false)}
	_, _, err := d.Dial(testkit.Context(t), l.Addr().String(), KindRaft)
	if err == nil || !strings.Contains(err.Error(), "its certificate names node") {
		t.Errorf("the certificate is of another node: %v", err)
	}
}

func TestANodeRespondsForItselfOnly(t *testing.T) {
	a, b := net.Pipe()
	defer a.Close()
	go func() { _, _ = receive(b, who{"victim", "c"}, "client", []Kind{KindRaft}, func(hello) {}) }()
	if _, err := greet(a, hello{KindRaft, "c", "client"}, "liar"); !errors.Is(err, ErrHandshake) {
		t.Errorf("the certificate is of another node: %v", err)
	}
}

// responseTo returns the listener's response to b, up to the end of the connection.
func responseTo(t *testing.T, l *Listener, b []byte) []byte {
	t.Helper()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testkit.Timeout))
	_, _ = conn.Write(b)
	_ = conn.(*net.TCPConn).CloseWrite()
	got, err := io.ReadAll(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%q: still connected", b)
	}
	return got
}

func TestNonMembersGetNothing(t *testing.T) {
	l := secured(t, credentials(t, secret(t, encryption.NewKeyLine()), false))
	for _, b := range []string{
		"", "KNSL\x03\x02\x01c\x06client", "KNSL\x03\x01\x01c\x06client\x00\x88", "GET / HTTP/1.1\r\n\r\n",
		"\x16\x03\x01\x00\x05hello",
	} {
		if got := responseTo(t, l, []byte(b)); len(got) > 7 || (len(got) > 0 && got[0] != 21) {
			t.Errorf("%q got %q, which is no alert", b, got)
		}
	}
	conn, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	_, _ = conn.Write([]byte("KNSL\x03\x02\x01c\x06client"))
	if n, err := conn.Read(make([]byte, 100)); n > 0 || err == nil {
		t.Errorf("a client without a certificate got a response: %d bytes, %v", n, err)
	}
}

func TestPermissiveNodesTalkToAll(t *testing.T) {
	path := secret(t, encryption.NewKeyLine())
	old, strict := secured(t, nil), secured(t, credentials(t, path, false))
	changing, creds := secured(t, credentials(t, path, true)), credentials(t, path, true)
	for name, err := range map[string]error{
		"old to permissive":    ask(t, changing, "client", nil),
		"strict to permissive": ask(t, changing, "client", credentials(t, path, false)),
		"permissive to old":    ask(t, old, "client", creds),
		"permissive to strict": ask(t, strict, "client", creds),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := ask(t, changing, "client", credentials(t, secret(t, encryption.NewKeyLine()), true)); err == nil {
		t.Error("another secret got plain text")
	}
}

func TestNodesWithoutAClusterMayFormOne(t *testing.T) {
	path := secret(t, encryption.NewKeyLine())
	l := secured(t, credentials(t, path, true))
	addr, ctx := l.Addr().String(), testkit.Context(t)
	c := NewClient(&Dialer{Identity: who{"new", ""}, TLS: credentials(t, path, false)})
	defer c.Close()
	if got, err := c.CallForming(ctx, addr, form, nil); err != nil || string(got) != "new" {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := c.Call(ctx, "server", addr, echo, nil); !errors.Is(err, ErrNoCluster) {
		t.Errorf("the methods of members are there for others: %v", err)
	}
	var e *Error
	if _, err := c.CallForming(ctx, addr, echo, nil); !errors.As(err, &e) || e.Code != CodeUnknownMethod {
		t.Errorf("the methods of members are there for others: %v", err)
	}
	plain := NewClient(&Dialer{Identity: who{"new", ""}})
	defer plain.Close()
	if _, err := plain.CallForming(ctx, addr, form, nil); !errors.Is(err, ErrHandshake) {
		t.Errorf("without TLS anybody can say who it is: %v", err)
	}
}

// taken connects c to l through another port of its node, as the API does.
func taken(t *testing.T, l *Listener, c *Client, method uint16) ([]byte, error) {
	t.Helper()
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	conn, err := net.Dial("tcp", other.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := other.Accept()
	if err != nil {
		t.Fatal(err)
	}
	l.Take(accepted)
	return c.CallFormingOver(testkit.Context(t), conn, "node", method, nil)
}

func TestConnectionsFromAnotherPort(t *testing.T) {
	path := secret(t, encryption.NewKeyLine())
	ours, other := credentials(t, path, false), credentials(t, secret(t, encryption.NewKeyLine()), false)
	secure, plain := secured(t, ours), secured(t, nil)
	for name, c := range map[string]struct {
		l     *Listener
		creds *nodetls.Credentials
		want  bool
	}{
		"the secret":                  {secure, ours, true},
		"another secret":              {secure, other, false},
		"none":                        {secure, nil, false},
		"none, to one without it":     {plain, nil, false},
		"a secret, to one without it": {plain, ours, false},
	} {
		node := NewClient(&Dialer{Identity: who{"new", ""}, TLS: c.creds})
		got, err := taken(t, c.l, node, form)
		if (err == nil) != c.want || (c.want && string(got) != "new") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
		node.Close()
	}
	// The port is for nodes that form or join a cluster, whoever asks.
	a, b := net.Pipe()
	defer a.Close()
	go func() {
		_, _ = receive(b, who{"server", "c"}, "member", kinds(true, "member"), func(hello) {})
	}()
	if _, err := greet(a, hello{KindRaft, "c", "member"}, ""); !errors.Is(err, ErrHandshake) {
		t.Errorf("a Raft stream over another port: %v", err)
	}
}

func TestSecretsAreReplacedWithoutAFailedCall(t *testing.T) {
	first, second := encryption.NewKeyLine(), encryption.NewKeyLine()
	ours, theirs := secret(t, first), secret(t, first)
	server, creds := credentials(t, ours, false), credentials(t, theirs, false)
	l := secured(t, server)
	c := NewClient(&Dialer{Identity: who{"client", "c"}, TLS: creds})
	defer c.Close()
	for _, lines := range [][]string{{first}, {first, second}, {second, first}, {second}} {
		for _, node := range []struct {
			path  string
			creds *nodetls.Credentials
		}{{ours, server}, {theirs, creds}} {
			put(t, node.path, lines...)
			if _, err := node.creds.Reload(); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Call(testkit.Context(t), "server", l.Addr().String(), echo, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := ask(t, l, "client", credentials(t, secret(t, first), false)); err == nil {
		t.Error("the first secret is still accepted")
	}
	put(t, theirs, "damaged")
	if _, err := creds.Reload(); err == nil {
		t.Error("a damaged file was taken")
	}
	if _, err := c.Call(testkit.Context(t), "server", l.Addr().String(), echo, nil); err != nil {
		t.Error(err)
	}
}
