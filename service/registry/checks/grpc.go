package checks

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// A gRPC check is one unary call of the gRPC Health Checking Protocol. Its request has only a
// string as field 1, and its response only an enum as field 1. So the wrapper types of protobuf
// have the same encoding, and the program needs no gRPC library.

const (
	healthMethod = "/grpc.health.v1.Health/Check"
	// prefixLen is the length of a message's prefix: a flag for compression, and the length.
	prefixLen = 5
	serving   = 1
	// maxMetadata bounds the headers after their decompression, and also the trailers. It is the
	// usual limit of gRPC.
	maxMetadata = 8 << 10
	// maxFrame is the lowest limit that HTTP/2 allows. A frame is allocated before it arrives.
	maxFrame = 16 << 10
)

var servingStatuses = map[int32]string{0: "UNKNOWN", serving: "SERVING", 2: "NOT_SERVING", 3: "SERVICE_UNKNOWN"}

// callErrors explains the codes with which a working server refuses the call.
var callErrors = map[string]string{
	"5":  "the server does not know the service (NOT_FOUND)",
	"12": "the server has no health service (UNIMPLEMENTED)",
}

func (r *probe) runGRPC() result {
	r.what = "gRPC " + r.check.Target
	req, err := r.newCall()
	if err != nil {
		return r.failed(err)
	}
	t := r.transport("h2")
	t.DialContext = r.openHTTP2
	t.MaxResponseHeaderBytes = maxMetadata
	t.HTTP2 = &http.HTTP2Config{MaxReadFrameSize: maxFrame}
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP2(true)
	t.Protocols.SetUnencryptedHTTP2(true)
	resp, err := t.RoundTrip(req)
	if err != nil {
		return r.failed(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return r.responded(record.Status_CRITICAL, "HTTP status "+statusLine(resp), "")
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, command.MaxCheckOutput))
	if err != nil {
		return r.failed(err)
	}
	return r.callResult(resp, body)
}

func (r *probe) newCall() (*http.Request, error) {
	addr, service := r.check.SplitTarget()
	message, err := proto.Marshal(wrapperspb.String(service))
	if err != nil {
		return nil, err
	}
	target := url.URL{Scheme: "http", Host: addr, Path: healthMethod}
	if r.check.Tls {
		target.Scheme = "https"
	}
	prefix := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message)))
	req, err := r.newRequest(http.MethodPost, target.String(), append(prefix, message...))
	if err != nil {
		return nil, err
	}
	req.Host = cmp.Or(r.check.TlsServerName, addr) // proxies route by this name
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")
	return req, nil
}

// callResult evaluates a response whose body has been read. A call that fails before its first
// message has its status in the headers.
func (r *probe) callResult(resp *http.Response, body []byte) result {
	field := func(name string) string { return cmp.Or(resp.Trailer.Get(name), resp.Header.Get(name)) }
	switch code := field("Grpc-Status"); code {
	case "":
		return r.failed(errors.New("the response has no gRPC status"))
	case "0":
	default:
		text, _ := url.PathUnescape(field("Grpc-Message"))
		return r.responded(record.Status_CRITICAL, cmp.Or(callErrors[code], "the call failed"),
			fmt.Sprintf("code %s %s", code, text))
	}
	var status wrapperspb.Int32Value
	whole := len(body) >= prefixLen && body[0] == 0 &&
		int64(binary.BigEndian.Uint32(body[1:])) == int64(len(body)-prefixLen)
	if !whole || proto.Unmarshal(body[prefixLen:], &status) != nil {
		return r.failed(errors.New("the response is not one message of the health service"))
	}
	if status.Value == serving {
		return r.responded(record.Status_PASSING, servingStatuses[serving], "")
	}
	return r.responded(record.Status_CRITICAL, cmp.Or(servingStatuses[status.Value], servingStatuses[0]), "")
}

// http2Conn is a connection without TLS that sends nothing after its first write, the preface,
// until the target has responded in HTTP/2. Headers are compressed with a Huffman code, so a valid
// host name can become a line with a command for another protocol. With TLS the handshake shows
// the protocol.
type http2Conn struct {
	net.Conn
	in          *bufio.Reader
	sentPreface bool
	examined    chan struct{} // closed when err is set
	err         error         // nil if the target speaks HTTP/2
}

func (r *probe) openHTTP2(_ context.Context, _, addr string) (net.Conn, error) {
	conn, err := r.open(addr, false)
	if err != nil {
		return nil, err
	}
	c := &http2Conn{Conn: conn, in: bufio.NewReader(conn), examined: make(chan struct{})}
	go func() {
		defer close(c.examined)
		c.err = c.peekSettings()
	}()
	return c, nil
}

// peekSettings waits for the frame with which every server begins (RFC 9113, section 3.4).
func (c *http2Conn) peekSettings() error {
	const typeOffset, typeSettings = 3, 4
	header, err := c.in.Peek(typeOffset + 1)
	if err != nil {
		return err
	}
	if header[typeOffset] != typeSettings {
		return errors.New("the target does not speak HTTP/2 without TLS")
	}
	return nil
}

func (c *http2Conn) Read(b []byte) (int, error) {
	<-c.examined
	if c.err != nil {
		return 0, c.err
	}
	return c.in.Read(b)
}

func (c *http2Conn) Write(b []byte) (int, error) {
	if c.sentPreface {
		<-c.examined
		if c.err != nil {
			return 0, c.err
		}
	}
	c.sentPreface = true
	return c.Conn.Write(b)
}
