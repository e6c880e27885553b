package checks

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net"
	"net/url"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

var testKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

// issue returns a certificate with the names of c.
func issue(t *testing.T, subject, issuer string, c x509.Certificate) []byte {
	t.Helper()
	c.Subject, c.NotAfter = pkix.Name{CommonName: subject}, time.Now().Add(time.Hour)
	c.IsCA, c.BasicConstraintsValid = true, true
	der, err := x509.CreateCertificate(rand.Reader, &c, &x509.Certificate{Subject: pkix.Name{CommonName: issuer}},
		testKey.Public(), testKey)
	require.NoError(t, err)
	return der
}

func presenting(chain ...[]byte) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: testKey}}}
}

// target responds to each request with the same bytes and keeps the connection open. It returns an
// HTTP check of itself, or a gRPC check if the response is in HTTP/2.
func target(t *testing.T, config *tls.Config, response string) *record.Check {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = ln.Close() })
	check := &record.Check{Kind: record.Check_HTTP, Target: "http://" + ln.Addr().String(), TlsSkipVerify: true}
	endOfRequest := []byte("\r\n\r\n")
	greeting := ""
	if config != nil {
		ln = tls.NewListener(ln, config)
		check.Target = "https://" + ln.Addr().String()
	} else if strings.HasPrefix(response, settings) {
		check.Kind, check.Target = record.Check_GRPC, ln.Addr().String()+"/service"
		endOfRequest = []byte("service")
		greeting = settings
	}
	data := []byte(response[len(greeting):])
	serve := func(conn net.Conn) {
		defer conn.Close()
		_, _ = io.WriteString(conn, greeting)
		var request bytes.Buffer
		for !bytes.HasSuffix(request.Bytes(), endOfRequest) {
			if _, err := io.CopyN(&request, conn, 1); err != nil {
				return
			}
		}
		_, _ = conn.Write(data)
		_, _ = io.Copy(io.Discard, conn)
	}
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go serve(conn)
		}
	}()
	return check
}

const (
	statusOK = "HTTP/1.1 200 OK\r\n"
	settings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00" // the first frame of HTTP/2
)

// headersFrame returns an HTTP/2 frame that ends the first stream.
func headersFrame(block string) string {
	return string([]byte{0, byte(len(block) >> 8), byte(len(block)), 1, 5, 0, 0, 0, 1}) + block
}

func tinyFields(n int, separator string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strconv.FormatInt(int64(i), 36) + separator)
	}
	return b.String()
}

// The test measures the allocations of the process, so it is serial. They include the target's, and
// the garbage of growing maps and slices.
func TestARunReservesWhatItAllocates(t *testing.T) {
	const end = "Content-Length: 0\r\n\r\n"
	withNames := func(n int) *tls.Config {
		return presenting(issue(t, "web", "web", x509.Certificate{URIs: slices.Repeat([]*url.URL{{}}, n)}))
	}
	for _, c := range []struct {
		name   string
		check  *record.Check
		output string // "" = any failure
	}{
		{"plain", target(t, nil, statusOK+end), "200 OK"},
		{"names", target(t, withNames(15000), statusOK+end), "200 OK"},
		{"too many names", target(t, withNames(17000), statusOK+end), "sends more than"},
		{"redirects", target(t, withNames(15000), "HTTP/1.1 302 Found\r\nLocation: /\r\n"+end), "sends more than"},
		{"headers", target(t, nil, statusOK+tinyFields(12000, ":\n")+end), "200 OK"},
		{
			"announced trailers",
			target(t, nil, statusOK+"Transfer-Encoding: chunked\r\nTrailer: "+tinyFields(15000, ",")+
				"\r\n\r\n0\r\n\r\n"), "200 OK",
		},
		{"1xx", target(t, nil, strings.Repeat("HTTP/1.1 103\n\n", 10000)), "exceeded"},
		{"a large frame", target(t, nil, settings+"\x0f\xff\xff\x00\x00\x00\x00\x00\x01"), "too large"},
		{"endless frames", target(t, nil, strings.Repeat(settings, 12000)), ""},
		{"compressed headers", target(t, nil, settings+headersFrame("\x88"+strings.Repeat("\x95", 1800))), ""},
	} {
		var reserved atomic.Int64
		ctx := context.WithValue(testkit.Context(t), reserveKey{}, reserveFunc(func(memory int64) bool {
			reserved.Store(memory)
			return true
		}))
		p := newProber()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		res := p.run(ctx, c.check)
		runtime.ReadMemStats(&after)
		allocated := int64(after.TotalAlloc - before.TotalAlloc)
		t.Logf("%s: %d KiB allocated, %d KiB reserved", c.name, allocated>>10, reserved.Load()>>10)
		require.NoError(t, ctx.Err(), c.name)
		assert.Contains(t, res.output, c.output, c.name)
		assert.Equal(t, c.output == "200 OK", res.status == record.Status_PASSING, c.name)
		assert.Less(t, allocated, 3*reserved.Load(), c.name)
		assert.LessOrEqual(t, reserved.Load(), int64(minSlots*slotMemory), c.name)
	}
}

func TestChains(t *testing.T) {
	var names, none x509.Certificate
	for i := range 800 {
		names.DNSNames = append(names.DNSNames, fmt.Sprintf("customer-%d.shop.example.com", i))
	}
	root, err := x509.ParseCertificate(issue(t, "root", "root", none))
	require.NoError(t, err)
	p := newProber()
	p.roots = x509.NewCertPool()
	p.roots.AddCert(root)
	leaf := issue(t, "web", "ca", names)
	signed := issue(t, "ca", "root", none)
	crossSigned := issue(t, "ca", "other", none)
	passes := func(name string, chain ...[]byte) bool {
		check := target(t, presenting(chain...), statusOK+"\r\n"+strings.Repeat("x", 1<<20))
		check.TlsSkipVerify, check.TlsServerName = false, name
		return p.run(testkit.Context(t), check).status == record.Status_PASSING
	}
	name := names.DNSNames[799]
	require.True(t, passes(name, leaf, crossSigned, signed))
	require.False(t, passes("other.example.com", leaf, signed))
	require.False(t, passes("", leaf, signed), "the address is not in the certificate")
	require.False(t, passes(name, leaf, crossSigned))
	require.False(t, passes(name, leaf, crossSigned, issue(t, "ca", "third", none), signed),
		"the search for a chain is bounded")
}

func TestAGRPCCheckSendsItsHostOnlyToServersOfHTTP2(t *testing.T) {
	// The Huffman code of this name has a line with a command.
	check := &record.Check{Kind: record.Check_GRPC, Target: "a_tv0md3-He7aec1A1s0.example.com:11211"}
	for _, reply := range []string{"", "ERROR\r\n", settings} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			p := &prober{dial: func(context.Context, *net.Resolver, *record.Check, string) (net.Conn, error) {
				return near, nil
			}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			go p.run(ctx, check)
			go func() { _, _ = io.WriteString(far, reply) }()
			sent, err := io.ReadAll(far)
			require.NoError(t, err)
			hasCommand := bytes.Contains(sent, []byte("\ndelete a\n"))
			assert.Equal(t, reply == settings, hasCommand, "after %q: %q", reply, sent)
		})
	}
}
