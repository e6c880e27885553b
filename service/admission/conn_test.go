package admission

import (
	"bufio"
	"crypto/tls"
	"io"
	"math"
	"net"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// pair returns a connection accepted by l and the client's end of it.
func pair(t *testing.T, l net.Listener) (*conn, net.Conn) {
	t.Helper()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return server.(*conn), client
}

func listen(t *testing.T) *listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return newListener(l, 100, newBudget(1<<20))
}

func write(c net.Conn, size int) chan error {
	done := make(chan error, 1)
	go func() {
		_, err := c.Write(make([]byte, size))
		done <- err
	}()
	return done
}

func wantDone(t *testing.T, what string, done chan error) {
	t.Helper()
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	case <-time.After(testkit.Timeout):
		t.Fatalf("%s: not written", what)
	}
}

func TestAFloodDoesNotDisplaceARequestThatHasArrived(t *testing.T) {
	l := listen(t)
	l.max = 0
	l.maxExtra = 2
	buffer := make([]byte, 16)
	good, client := pair(t, l)
	wantDone(t, "the request", write(client, 1))
	testkit.Until(t, "the request to arrive", good.hasInput)
	stalled, _ := pair(t, l)
	for _, c := range []*conn{good, stalled} {
		c.unexamined.Set(time.Now().Add(time.Hour)) // examineTimeout never passes
		_ = c.SetReadDeadline(time.Now().Add(time.Millisecond))
		_, _ = c.Read(buffer)
	}
	if stalled.protected() {
		t.Fatal("a stalled client can delay Accept")
	}

	time.AfterFunc(20*time.Millisecond, func() { good.setTenant(&fair.Tenant{Group: "token"}) })
	pair(t, l)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.extra.Has(good) || l.extra.Has(stalled) {
		t.Error("the new connection has not displaced the stalled one")
	}
}

// arrive adds a connection whose request has arrived, and returns it and the displaced one. It
// needs no socket, so it works in a bubble.
func arrive(l *listener) (c, displaced *conn) {
	nc, _ := net.Pipe()
	c = newConn(l, nc)
	c.unexamined.Set(time.Now())
	l.mu.Lock()
	defer l.mu.Unlock()
	return c, l.add(c)
}

// On an overloaded machine, a request can wait for a processor for more than a second.
func TestAFloodDoesNotDisplaceARequestThatWaitsForAProcessor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newListener(nil, 0, newBudget(1<<20))
		good, _ := arrive(l)
		for range l.maxExtra - 1 {
			flood, _ := arrive(l)
			flood.examined(*flood.tenant.Load())
		}
		time.AfterFunc(3*time.Second, func() { good.examined(fair.Tenant{Group: "token"}) })

		_, displaced := arrive(l)
		require.NotNil(t, displaced)
		require.NotSame(t, good, displaced)
	})
}

// A connection is examined only after Accept has returned it, so waiting for it in Accept would
// always time out.
func TestAcceptDoesNotWaitForItsOwnConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const delay = 10 * time.Millisecond
		l := newListener(nil, 0, newBudget(1<<20))
		for i := range l.maxExtra {
			earlier, _ := arrive(l)
			time.AfterFunc(delay, func() { earlier.examined(fair.Tenant{Group: strconv.Itoa(i)}) })
		}

		begin := time.Now()
		c, displaced := arrive(l)
		require.Less(t, time.Since(begin), 2*delay)
		require.NotNil(t, displaced)
		require.NotSame(t, c, displaced)
	})
}

func TestAcceptWaitsForAnExaminationOnlyUntilItsTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newListener(nil, 0, newBudget(1<<20))
		begin := time.Now()
		for range l.maxExtra + 1 {
			arrive(l)
		}
		require.Equal(t, examineTimeout, time.Since(begin))
		require.Equal(t, l.maxExtra, l.count())
	})
}

// A host agent can send a write on an idle connection at any moment. If the node closes the
// connection just then, the outcome of the write is unknown.
func TestAFloodDoesNotCloseAnIdleConnectionOfALightTenant(t *testing.T) {
	for name, tt := range map[string]struct {
		busyTenants int
		kept        bool
	}{
		"one tenant has most connections": {1, true},
		"several tenants share them":      {3, false},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			l := newListener(nil, 16, newBudget(1<<20))
			idle, _ := arrive(l)
			idle.active()
			idle.examined(fair.Tenant{Group: "app"})
			idle.idle()
			for i := range l.max - 1 {
				busy, _ := arrive(l)
				busy.active()
				busy.examined(fair.Tenant{Group: strconv.Itoa(i % tt.busyTenants)})
			}
			time.Sleep(2 * lightGrace)

			arrive(l)
			require.Equal(t, tt.kept, l.open.Has(idle))
		})
	}
}

// Beside a flood from many addresses, a few new connections make their address the largest tenant.
func TestAPromotionDoesNotDisplaceARequestThatHasArrived(t *testing.T) {
	l := listen(t)
	l.max = 2
	var arrived []*conn
	for range l.max {
		c, _ := pair(t, l)
		c.unexamined.Set(time.Now().Add(time.Hour)) // examineTimeout never passes
		arrived = append(arrived, c)
	}
	attacker, _ := pair(t, l)
	attacker.examined(fair.Tenant{Member: "another address"})
	if l.promote(attacker) {
		t.Fatal("a connection was displaced before its token was known")
	}
	arrived[0].examined(*arrived[0].tenant.Load())
	if !l.promote(attacker) {
		t.Error("a connection without a token has kept more than its share")
	}
}

func TestAnIncompleteHeaderDoesNotDelayAccept(t *testing.T) {
	for _, size := range []int{1, readBuffer - 1, readBuffer} {
		c, client := pair(t, listen(t))
		c.unexamined.Set(time.Now().Add(time.Hour)) // examineTimeout never passes
		wantDone(t, "the header", write(client, size))
		testkit.Until(t, "the header to arrive", c.hasInput)
		go func() { _, _ = http.ReadRequest(bufio.NewReader(c)) }()
		testkit.Until(t, "the end of the protection", func() bool { return !c.protected() })
	}
}

func TestAHandshakeDoesNotDelayAccept(t *testing.T) {
	c, _ := pair(t, listen(t))
	ConnContext(t.Context(), tls.Server(c, nil))
	if c.protected() {
		t.Error("the connection is protected")
	}
}

// Large writes need a slot. Small ones do not, and a client that does not read does not keep one.
func TestLargeWritesTakeTurns(t *testing.T) {
	testkit.Long(t)
	l := listen(t)
	small, _ := pair(t, l)
	large, reader := pair(t, l)
	stuck, _ := pair(t, l)
	go func() { _, _ = io.Copy(io.Discard, reader) }()

	all := &fair.Reservation{Size: math.MaxInt64}
	if err := l.sending.Take(t.Context(), all); err != nil {
		t.Fatal(err)
	}
	sent := write(large, largeWrite)
	wantDone(t, "a small write", write(small, largeWrite-1))
	select {
	case <-sent:
		t.Fatal("a large write needed no token")
	case <-time.After(20 * time.Millisecond):
	}
	l.sending.Release(all)
	wantDone(t, "a large write", sent)

	blocked := write(stuck, 64<<20)
	testkit.Until(t, "the stall of a client that does not read", func() bool { return stuck.Stalled() > 0 })
	wantDone(t, "a large write beside a client that does not read", write(large, 8<<20))
	stuck.Cut()
	if err := <-blocked; err == nil {
		t.Error("the write to a client that was cut off succeeded")
	}
}

func TestHTTP2IsNotReadWhileItsClientDoesNotRead(t *testing.T) {
	c, client := pair(t, listen(t))
	c.endHello(true)
	written, read := write(c, 64<<20), make(chan error, 1)
	testkit.Until(t, "the start of the write", func() bool {
		_, err := client.Read(make([]byte, 1))
		return err == nil
	})
	wantDone(t, "the client's write", write(client, 1))
	go func() {
		_, err := c.Read(make([]byte, 1))
		read <- err
	}()
	select {
	case <-read:
		t.Fatal("the read has not waited")
	case <-time.After(20 * time.Millisecond):
	}
	go func() { _, _ = io.Copy(io.Discard, client) }()
	wantDone(t, "the write", written)
	wantDone(t, "the read", read)
}

func TestListenersShareTheLimit(t *testing.T) {
	p := New(Config{MaxConnections: 10, MaxMemory: 1 << 20})
	for range 2 {
		pair(t, p.Listen(listen(t).Listener))
	}
	if got := p.Connections(); got != 2 {
		t.Errorf("%d connections count for the limit, want 2", got)
	}
}
