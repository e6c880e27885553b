package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

type who struct{ node, cluster string }

func (w who) NodeID() string    { return w.node }
func (w who) ClusterID() string { return w.cluster }

const (
	echo  = 200
	fail  = 201
	plain = 202
	hang  = 203
)

// node starts a listener with a few methods.
func node(t *testing.T, cluster string) *Listener {
	t.Helper()
	s := NewServer()
	s.Handle(echo, wideBounds, func(_ context.Context, from string, body []byte) ([]byte, error) {
		return append([]byte(from+":"), body...), nil
	})
	s.Handle(fail, wideBounds, func(context.Context, string, []byte) ([]byte, error) {
		return nil, fmt.Errorf("wrapped: %w", &Error{Code: 123, Text: "no", Detail: []byte("why")})
	})
	s.Handle(plain, wideBounds, func(context.Context, string, []byte) ([]byte, error) {
		return nil, errors.New("plain")
	})
	s.Handle(hang, wideBounds, func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	l, err := Listen(Options{
		Network:  bubble.Network{},
		BindAddr: "127.0.0.1:0",
		Identity: who{"server", cluster},
		Logger:   hclog.NewNullLogger(),
	}, s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func client(t *testing.T, cluster string) *Client {
	t.Helper()
	c := NewClient(&Dialer{Identity: who{"client", cluster}, Network: bubble.Network{}})
	t.Cleanup(c.Close)
	return c
}

func TestCallsManyAtATime(t *testing.T) {
	l, c := node(t, "c"), client(t, "c")
	ctx := testkit.Context(t)
	var wg sync.WaitGroup
	for i := range 500 {
		wg.Go(func() {
			body := strings.Repeat("x", i)
			got, err := c.Call(ctx, "server", l.Addr().String(), echo, []byte(body))
			if err != nil || string(got) != "client:"+body {
				t.Errorf("call %d: %d bytes, %v", i, len(got), err)
			}
		})
	}
	wg.Wait()
}

func TestErrorsCrossTheWire(t *testing.T) {
	l, c := node(t, "c"), client(t, "c")
	ctx := testkit.Context(t)
	for _, test := range []struct {
		method uint16
		want   Error
	}{
		{fail, Error{Code: 123, Text: "no", Detail: []byte("why")}},
		{plain, Error{Code: CodeInternal, Text: "plain"}},
		{999, Error{Code: CodeUnknownMethod, Text: "unknown method 999"}},
	} {
		_, err := c.Call(ctx, "server", l.Addr().String(), test.method, nil)
		var got *Error
		if !errors.As(err, &got) || got.Code != test.want.Code || got.Text != test.want.Text ||
			!bytes.Equal(got.Detail, test.want.Detail) {
			t.Errorf("method %d: %#v", test.method, err)
		}
	}
}

func TestWhatWasNotSentSaysSo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, c := node(t, "c"), client(t, "c")
		addr := l.Addr().String()
		if _, err := c.Call(testkit.Context(t), "server", "127.0.0.1:1", echo, nil); !errors.Is(err, ErrNotSent) {
			t.Errorf("no node listens: %v", err)
		}
		_, err := c.Call(testkit.Context(t), "server", addr, echo, make([]byte, MaxBody+1))
		if !errors.Is(err, ErrNotSent) {
			t.Errorf("too large: %v", err)
		}
		const late = 204
		waiting, giveUp := context.WithCancel(testkit.Context(t))
		defer giveUp()
		l.server.Handle(late, wideBounds, func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			<-ctx.Done()
			time.AfterFunc(50*time.Millisecond, giveUp) // a wrong response would arrive before
			return nil, ctx.Err()
		})
		if _, err := c.Call(nearDeadline{waiting}, "server", addr, late, nil); !errors.Is(err, ErrInterrupted) {
			t.Errorf("no response in time: %v", err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := c.Call(context.Background(), "server", addr, hang, nil)
			done <- err
		}()
		bubble.Tick() // the call has been sent
		if _, err := c.Call(testkit.Context(t), "server", addr, echo, nil); err != nil {
			t.Fatal(err)
		}
		_ = l.Close()
		if err := <-done; err == nil {
			t.Error("a call to a node that is gone got a response")
		}
		if _, err := c.Call(testkit.Context(t), "server", addr, echo, nil); err == nil {
			t.Error("a closed listener responded")
		}
	})
}

func TestReconnects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, c := node(t, "c"), client(t, "c")
		ctx := testkit.Context(t)
		for range 5 {
			testkit.Eventually(t, "a new connection", func() error {
				_, err := c.Call(ctx, "server", l.Addr().String(), echo, nil)
				return err
			})
			l.DropConnections()
		}
	})
}

func TestForeignersAreRefused(t *testing.T) {
	for _, test := range []struct {
		name, server, client string
		want                 error
	}{
		{"another cluster", "a", "b", ErrWrongCluster},
		{"the server has not joined", "", "b", ErrNoCluster},
		{"the client has not joined", "a", "", ErrNoCluster},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := node(t, test.server)
			for _, kind := range []Kind{KindRaft, KindRPC} {
				d := &Dialer{Identity: who{"client", test.client}}
				_, _, err := d.Dial(testkit.Context(t), l.Addr().String(), kind)
				if !errors.Is(err, test.want) {
					t.Errorf("kind %d: %v", kind, err)
				}
			}
		})
	}
}

func TestRaftStreamsAreAccepted(t *testing.T) {
	l := node(t, "c")
	d := &Dialer{Identity: who{"client", "c"}}
	conn, id, err := d.Dial(testkit.Context(t), l.Addr().String(), KindRaft)
	if err != nil || id != "server" {
		t.Fatalf("dialling %q: %v", id, err)
	}
	defer conn.Close()
	in, from, err := l.Accept()
	if err != nil || from != "client" {
		t.Fatalf("a stream of %q: %v", from, err)
	}
	if _, err := conn.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 5)
	if _, err := in.Read(b); err != nil || string(b) != "hello" {
		t.Fatalf("read %q: %v", b, err)
	}
	_ = l.Close()
	if _, _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Fatalf("accepting after Close: %v", err)
	}
}

func TestGarbageIsHungUpOn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := node(t, "c")
		for _, garbage := range []string{
			"GET / HTTP/1.1\r\n\r\n", "KNSL\x04\x01", "KNSL\x03\x09\x01c\x01x",
			"KNSL\x03\x02\x01c\x01x\xff\xff\xff\xff",
		} {
			conn, err := bubble.Network{}.DialContext(t.Context(), "tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			_, _ = conn.Write([]byte(garbage))
			_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
			buf := make([]byte, 1024)
			for err == nil {
				_, err = conn.Read(buf)
			}
			var ne net.Error
			if errors.As(err, &ne) && ne.Timeout() {
				t.Errorf("%q: still connected", garbage)
			}
			_ = conn.Close()
		}
	})
}

func FuzzFrame(f *testing.F) {
	f.Add(appendRequest(nil, 1, 2, 3, []byte("body")))
	f.Add(appendResponse(nil, 1, []byte("body")))
	f.Add(appendFailure(nil, 1, &Error{Code: 5, Text: "text", Detail: []byte("detail")}))
	f.Add(appendEmpty(nil, frameCancel, 7))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		fr, err := readFrame(bytes.NewReader(b))
		if err != nil {
			return
		}
		var again []byte
		switch fr.typ {
		case frameRequest:
			again = appendRequest(nil, fr.id, fr.method, fr.leftMS, fr.body)
		case frameResponse:
			again = appendResponse(nil, fr.id, fr.body)
		case frameFailure:
			if len(fr.err.Text) >= maxText-1 || len(fr.err.Detail) > maxText {
				return // the test closed the connection
			}
			again = appendFailure(nil, fr.id, fr.err)
		default:
			return
		}
		if !bytes.HasPrefix(b, again) {
			t.Fatalf("%x became %x", b, again)
		}
	})
}

func FuzzHandshake(f *testing.F) {
	f.Add([]byte("KNSL\x03\x02\x01c\x06client"))
	f.Fuzz(func(t *testing.T, b []byte) {
		a, z := net.Pipe()
		defer a.Close()
		go func() {
			_ = a.SetDeadline(time.Now().Add(time.Second))
			_, _ = a.Write(b)
			_, _ = a.Read(make([]byte, 1024))
			_ = a.Close()
		}()
		h, err := receive(z, who{"server", "c"}, "", []Kind{KindRaft, KindRPC}, func(hello) {})
		if err == nil && (h.clusterID != "c" || h.nodeID == "") {
			t.Fatalf("let in: %+v", h)
		}
		_ = z.Close()
	})
}

func BenchmarkCall(b *testing.B) {
	s := NewServer()
	s.Handle(echo, wideBounds, func(_ context.Context, _ string, body []byte) ([]byte, error) { return body, nil })
	l, err := Listen(Options{BindAddr: "127.0.0.1:0", Identity: who{"server", "c"}, Logger: hclog.NewNullLogger()}, s)
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	c := NewClient(&Dialer{Identity: who{"client", "c"}})
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	body := make([]byte, 256)
	b.SetParallelism(64)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := c.Call(ctx, "server", l.Addr().String(), echo, body); err != nil {
				b.Error(err)
				return
			}
		}
	})
}

// Idle connections must not keep out nodes that complete the handshake.
func TestSilentConnectionsBlockNoNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := node(t, "c")
		begin := time.Now()
		for range 5 * maxHandshakes {
			conn, err := bubble.Network{}.DialContext(t.Context(), "tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
		got, err := client(t, "c").Call(testkit.Context(t), "server", l.Addr().String(), echo, []byte("x"))
		if err != nil || string(got) != "client:x" {
			t.Fatalf("%q, %v", got, err)
		}
		if took := time.Since(begin); took >= handshakeTimeout {
			t.Errorf("it had to wait %v, until the others timed out", took)
		}
		begin = time.Now()
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(begin); took >= handshakeTimeout-time.Second {
			t.Errorf("closing took %v", took)
		}
	})
}

// nearDeadline gives the server 50 ms, however long the client needs to send the request.
type nearDeadline struct{ context.Context }

func (nearDeadline) Deadline() (time.Time, bool) { return time.Now().Add(50 * time.Millisecond), true }

func TestANodeThatWouldRefuseTheHandshakeIsListening(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := node(t, "another cluster")
		isListening := func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			return client(t, "c").dialer.IsListening(ctx, l.Addr().String())
		}
		if !isListening() {
			t.Error("a node that runs is not listening")
		}
		_ = l.Close()
		if isListening() {
			t.Error("a node that has stopped is listening")
		}
	})
}
