//go:build e2e

package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/security/nodetls"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// forgedVote is the start of a Raft stream as a member without TLS sends it. It requests a vote
// in a future term, as after a leadership transfer.
func forgedVote(cluster, member string, term uint64) []byte {
	short := func(s string) string { return string(rune(len(s))) + s }
	b := []byte("KNSL\x03\x01" + short(cluster) + short(member) + "\x01")
	text := func(s string) { b = append(append(b, 0xa0|byte(len(s))), s...) }
	number := func(n uint64) { b = binary.BigEndian.AppendUint64(append(b, 0xcf), n) }
	b = append(b, 0x88)
	text("ProtocolVersion")
	b = append(b, 3)
	text("ID")
	text(member[:min(len(member), 31)])
	text("Addr")
	text("127.0.0.1:1")
	text("Term")
	number(term)
	text("Candidate")
	text("127.0.0.1:1")
	text("LastLogIndex")
	number(1 << 40)
	text("LastLogTerm")
	number(term)
	text("LeadershipTransfer")
	return append(b, 0xc3)
}

// say sends b to a node's Raft port and returns the answer until the end of the connection, or
// for a second.
func say(t *testing.T, n *harness.Node, b []byte) []byte {
	t.Helper()
	conn, err := net.Dial("tcp", n.Raft)
	if err != nil {
		t.Error(err)
		return nil
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = conn.Write(b)
	answer, _ := io.ReadAll(conn)
	return answer
}

// recorder is a relay in front of a node's Raft port. It keeps what other nodes say to the node.
type recorder struct {
	address string

	mu      sync.Mutex
	streams []*bytes.Buffer
}

// record starts a recorder and makes it the node's address for the others.
func record(t *testing.T, n *harness.Node) *recorder {
	t.Helper()
	host, _, _ := net.SplitHostPort(n.Raft)
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	r := &recorder{address: l.Addr().String()}
	n.SetEnv("KONSUL_RAFT_ADVERTISE_ADDR", r.address)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go r.relay(conn, n.Raft)
		}
	}()
	return r
}

func (r *recorder) relay(from net.Conn, to string) {
	defer from.Close()
	node, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer node.Close()
	stream := new(bytes.Buffer)
	r.mu.Lock()
	r.streams = append(r.streams, stream)
	r.mu.Unlock()
	go func() {
		_, _ = io.Copy(from, node)
		_ = from.Close()
	}()
	for b := make([]byte, 64<<10); ; {
		n, err := from.Read(b)
		r.mu.Lock()
		stream.Write(b[:n])
		r.mu.Unlock()
		if err != nil {
			return
		}
		if _, err := node.Write(b[:n]); err != nil {
			return
		}
	}
}

// conversations returns the streams of Raft's messages so far.
func (r *recorder) conversations() (all [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.streams {
		if bytes.HasPrefix(s.Bytes(), []byte("KNSL\x03\x01")) {
			all = append(all, bytes.Clone(s.Bytes()))
		}
	}
	return all
}

// certificate returns the files of the certificate of the node with this id.
func certificate(t *testing.T, ca *certstest.Authority, id string) certstest.Files {
	t.Helper()
	p, err := ca.Server([]string{id, nodetls.Name}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return ca.Write("node-"+id, p)
}

// toTLS restarts the nodes with certificates.
func toTLS(t *testing.T, c *harness.Cluster, ca *certstest.Authority) {
	t.Helper()
	files := make([]certstest.Files, len(c.Nodes))
	for i, n := range c.Nodes {
		files[i] = certificate(t, ca, n.ID())
	}
	for i, n := range c.Nodes {
		n.Stop()
		n.SetEnv("KONSUL_TLS_PEER_CERT_FILE", files[i].Cert)
		n.SetEnv("KONSUL_TLS_PEER_KEY_FILE", files[i].Key)
		n.SetEnv("KONSUL_TLS_PEER_CA_FILE", ca.File)
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
}

// sayOverTLS is say with TLS. It trusts the node whatever certificate that has.
func sayOverTLS(t *testing.T, n *harness.Node, cfg *tls.Config, b []byte) []byte {
	t.Helper()
	cfg.InsecureSkipVerify = true
	conn, err := tls.Dial("tcp", n.Raft, cfg)
	if err != nil {
		return nil
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testkit.Timeout))
	_, _ = conn.Write(b)
	answer, err := io.ReadAll(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("a non-member is still connected")
	}
	return answer
}

// Whoever has no certificate of a node gets a TLS alert at most. The cluster speaks plain text
// first: there the same messages are answered, and a forged vote removes the leader.
func TestNonMembersGetNothing(t *testing.T) {
	harness.Parallel(t)
	c := harness.New(t, harness.Options{Nodes: 3})
	recorders := map[*harness.Node]*recorder{}
	for _, n := range c.Nodes {
		recorders[n] = record(t, n)
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	mustPut(t, c.Nodes[0], "kept", "v")
	leader := c.Leader()
	target, other := c.Other(leader), leader.ID() // a follower: no node sends entries to a leader
	cluster, term := clusterOf(t, target), termOf(t, target)
	testkit.Until(t, "the forged vote to raise the term without TLS", func() bool {
		say(t, target, forgedVote(cluster, other, term+1000))
		return termOf(t, target) >= term+1000
	})
	c.WaitReady(testkit.Timeout)
	mustPut(t, c.Nodes[0], "kept", "w")
	plain := recorders[target].conversations()
	testkit.Until(t, "a response to a recorded conversation without TLS", func() bool {
		// more than the handshake
		return slices.ContainsFunc(plain, func(b []byte) bool { return len(say(t, target, b)) > 50 })
	})

	ours := certstest.New(t)
	toTLS(t, c, ours)
	standStill(t, c)
	want, term := c.SameDigest(), termOf(t, target)
	vote := forgedVote(cluster, other, term+1000)
	alert := func(what string, b, answer []byte) {
		t.Helper()
		if len(answer) > 7 || (len(answer) > 0 && answer[0] != 21) {
			t.Errorf("%s: %.100x was answered %.100x, which is no alert", what, b, answer)
		}
	}
	for _, b := range append(plain, vote, []byte("GET / HTTP/1.1\r\n\r\n")) {
		alert("plain text", b, say(t, target, b))
	}
	for what, cfg := range map[string]*tls.Config{
		"no certificate":                              ours.Trust(),
		"the certificate of a client":                 ours.Trust(ours.User(other, time.Hour)),
		"the certificate of an API":                   ours.Trust(ours.Node(other)),
		"the certificate of another cluster's member": ours.Trust(certificate(t, certstest.New(t), other)),
	} {
		for _, b := range [][]byte{vote, plain[0]} {
			if answer := sayOverTLS(t, target, cfg, b); len(answer) > 0 {
				t.Errorf("%s: answered %.100x", what, answer)
			}
		}
	}
	answer := sayOverTLS(t, target, ours.Trust(certificate(t, ours, "removed")), vote)
	if !bytes.Contains(answer, []byte("certificate")) {
		t.Errorf("a node that speaks for another one: %q", answer)
	}
	wantWrongCluster(t, target, ours)
	randomBytes(t, target, alert)
	ballot := map[string]any{
		"phase":  "prepare",
		"from":   "x",
		"expect": 3,
		"ballot": map[string]any{"round": 1 << 40, "node": "x"},
	}
	if a, err := target.Post(testkit.Context(t), "/cluster/bootstrap", ballot); err != nil || a.Status != 400 {
		t.Errorf("a non-member takes part in forming clusters: %v, %v", a, err)
	}
	// A busy machine may hold an election of its own, which adds one. Each attack would add 1000.
	if got, after := c.SameDigest(), termOf(t, target); got.Digest != want.Digest || after < term || after > term+10 {
		t.Errorf("state %+v in term %d became %+v in term %d", want, term, got, after)
	}
}

// wantWrongCluster calls a node as one of another cluster that has the same authority.
func wantWrongCluster(t *testing.T, n *harness.Node, ca *certstest.Authority) {
	t.Helper()
	f := certificate(t, ca, "foreign")
	creds, err := nodetls.Open(nodetls.Config{Cert: f.Cert, Key: f.Key, CA: ca.File})
	if err != nil {
		t.Fatal(err)
	}
	d := peer.Dialer{Identity: foreign{}, TLS: creds}
	if _, _, err := d.Dial(testkit.Context(t), n.Raft, peer.KindRaft); !errors.Is(err, peer.ErrWrongCluster) {
		t.Errorf("a node of another cluster with the same authority: %v", err)
	}
}

type foreign struct{}

func (foreign) NodeID() string    { return "foreign" }
func (foreign) ClusterID() string { return "another" }

// randomBytes sends them to a node from many connections, some with the start of a handshake.
func randomBytes(t *testing.T, n *harness.Node, check func(what string, b, answer []byte)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Size(time.Second, time.Minute))
	defer cancel()
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for sent := 0; sent < 10 || ctx.Err() == nil; sent++ {
				b := make([]byte, 300)
				_, _ = rand.Read(b)
				copy(b, []string{"", "KNSL\x03\x01", "\x16\x03\x01\x01\x00\x01", "\x16\x03\x03"}[b[299]%4])
				check("random bytes", b, say(t, n, b))
			}
		})
	}
	wg.Wait()
}

func termOf(t *testing.T, n *harness.Node) uint64 {
	t.Helper()
	s, err := n.Status(testkit.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	return s.Term
}
