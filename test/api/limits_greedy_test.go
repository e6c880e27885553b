package api_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// Clients that send nothing, send slowly or do not read must not block others. The server detects a
// client that does not read by its socket, so those tests cannot run in a synctest bubble.

// greedy starts a server with small limits.
func greedy(t *testing.T, cfg apitest.Config) *apitest.Server {
	t.Helper()
	return apitest.Start(t, cfg, apitest.NewLocal(t), nil)
}

// readStatus returns the response's status; 0 if the connection ends without a response.
func readStatus(conn net.Conn) int {
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return 0
	}
	return resp.StatusCode
}

// wantProbes checks that health checks are served in time. Call it in a bubble.
func wantProbes(t *testing.T, s *apitest.Server) {
	t.Helper()
	for _, path := range []string{"/health/live", "/health/ready", "/health"} {
		begin := time.Now()
		got := readStatus(apitest.Raw(t, s, "GET "+path+" HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"))
		if got != 200 {
			t.Errorf("%s: status %d", path, got)
		}
		// far more than it needs, far less than any timeout of the server
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("%s: served after %s", path, took)
		}
	}
}

func rawPut(path string, length int, body string) string {
	return fmt.Sprintf("PUT %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s",
		path, length, body)
}

func TestStalledConnectionsAreEvicted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxConnections: 20}})
		var stalled []net.Conn
		for range 100 {
			stalled = append(stalled, apitest.Raw(t, s, ""))
		}
		wantProbes(t, s)
		s.Put("/kv/a", "x").Want(200)
		if _, err := stalled[0].Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
			t.Errorf("the oldest connection is still open: %v", err)
		}
		if got := readStatus(apitest.Raw(t, s, "GET /kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n")); got != 200 {
			t.Errorf("a new client: status %d", got)
		}
	})
}

func TestWatchesLeaveConnectionsForOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxConnections: 20}})
		counts := map[int]int{}
		for i := range 40 {
			target := []string{"/watch?prefix=a", "/kv/b?index=1000000"}[i%2]
			if i%2 == 0 {
				counts[readStatus(apitest.Raw(t, s, "GET "+target+" HTTP/1.1\r\nHost: localhost\r\n\r\n"))]++
			} else {
				apitest.Raw(t, s, "GET "+target+" HTTP/1.1\r\nHost: localhost\r\n\r\n")
			}
		}
		if counts[200] == 0 || counts[429] == 0 || counts[200]+counts[429] != 20 {
			t.Errorf("statuses of watches: %v", counts)
		}
		wantProbes(t, s)
		s.Put("/kv/c", "x").Want(200)
	})
}

// When all connections are busy, health checks still work and other requests are refused.
func TestProbesGetThroughBusyConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		local := apitest.NewLocal(t)
		hang, release := context.WithCancel(context.Background())
		defer release()
		node := &apitest.Node{
			Node: local,
			ViewFunc: func(
				ctx context.Context, o raftstore.ReadOptions,
			) (service.StateView, raftstore.ReadInfo, error) {
				<-hang.Done()
				return local.View(ctx, o)
			},
		}
		s := apitest.Start(t, apitest.Config{HTTP: api.Config{MaxConnections: 8}}, node, nil)
		var busy []net.Conn
		for range 8 {
			busy = append(busy, apitest.Raw(t, s, "GET /kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		}
		testkit.Until(t, "8 requests in flight", func() bool {
			return strings.Contains(string(s.Get("/metrics").Body), "konsul_http_requests_in_flight 8")
		})
		wantProbes(t, s)
		if got := readStatus(apitest.Raw(t, s, "GET /kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n")); got != 429 {
			t.Errorf("one connection too many: status %d", got)
		}
		release()
		for _, conn := range busy {
			if got := readStatus(conn); got != 404 {
				t.Errorf("a request that was worked for: status %d", got)
			}
		}
	})
}

// A request counts for the limit only when its body has arrived.
func TestSlowBodiesTakeNoSlot(t *testing.T) {
	t.Parallel()
	s := greedy(t, apitest.Config{HTTP: api.Config{MaxInFlight: 2}})
	var slow []net.Conn
	for range 50 {
		slow = append(slow, apitest.Raw(t, s, rawPut("/kv/slow", 2, "a")))
	}
	for range 10 {
		s.Put("/kv/a", "x").Want(200)
		s.Get("/kv/a").Want(200)
	}
	for _, conn := range slow[:5] {
		if _, err := io.WriteString(conn, "b"); err != nil || readStatus(conn) != 200 {
			t.Errorf("a slow request was not served: %v", err)
		}
	}
}

func TestUnfinishedBodiesShareABudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const budget = 2 << 20
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: budget}})
		large := strings.Repeat("v", 400<<10)
		var unfinished []net.Conn
		for range 30 {
			unfinished = append(unfinished, apitest.Raw(t, s, rawPut("/kv/large", len(large)+1, large)))
			if used := apitest.Metric(t, s, "konsul_http_memory_bytes"); used > budget {
				t.Fatalf("%v bytes are in use", used)
			}
		}
		s.Put("/kv/small", "x").Want(200)
		s.Put("/kv/other", large).Want(200)
		// Further requests on its connection would have a cancelled context.
		resp, err := http.ReadResponse(bufio.NewReader(unfinished[0]), nil)
		if err != nil || resp.StatusCode != http.StatusTooManyRequests || !resp.Close {
			t.Errorf("the slowest client got %v, %v; want 429 and the end of the connection", resp, err)
		}
		for _, conn := range unfinished {
			_ = conn.Close()
		}
		testkit.Until(t, "the release of the memory", func() bool {
			return apitest.Metric(t, s, "konsul_http_memory_bytes") == 0
		})
	})
}

// dialNarrow opens a connection with small buffers at both ends. With the large segments of
// loopback, the kernel would buffer megabytes for the server.
func dialNarrow(t *testing.T, s *apitest.Server) net.Conn {
	t.Helper()
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400)
			_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10)
		})
	}}
	conn, err := d.DialContext(t.Context(), "tcp", s.HTTP.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testkit.Timeout))
	return conn
}

func TestSlowReadersShareABudget(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := greedy(t, apitest.Config{
		HTTP:    api.Config{MaxMemory: 2 << 20},
		Service: service.Config{ReadTimeout: testkit.Timeout},
	})
	large := strings.Repeat("v", 512<<10)
	s.Put("/kv/large", large).Want(200)
	// Each reader gets its memory before the next request begins. A reader that still waited could
	// take the memory of the last put, whose client counts as stalled until its body is read.
	for i := range 6 { // twice as many as the budget serves
		conn := dialNarrow(t, s)
		fmt.Fprintf(conn, "GET /kv/large?raw=%t HTTP/1.1\r\nHost: localhost\r\n\r\n", i%2 == 0)
		if got := readStatus(conn); got != 200 {
			t.Fatalf("reader %d: status %d", i, got)
		}
	}
	if got := s.Get("/kv/large?raw=true").Want(200); len(got.Body) != len(large) {
		t.Errorf("%d bytes", len(got.Body))
	}
	s.Put("/kv/other", large).Want(200)
}

// One change wakes all blocking reads of a key, even if their clients do not read.
func TestBlockingReadsShareABudget(t *testing.T) {
	t.Parallel()
	const budget, reads = 2 << 20, 100
	s := greedy(t, apitest.Config{
		HTTP:    api.Config{MaxMemory: budget},
		Service: service.Config{ReadTimeout: testkit.Timeout},
	})
	large := strings.Repeat("v", 300<<10)
	index := s.Put("/kv/large", large).Want(200).Index()
	var waiting []net.Conn
	for range reads {
		waiting = append(waiting,
			apitest.Raw(t, s, fmt.Sprintf("GET /kv/large?index=%d HTTP/1.1\r\nHost: localhost\r\n\r\n", index)))
	}
	testkit.Until(t, "all reads to block", func() bool { return apitest.Metric(t, s, "konsul_http_waiting") == reads })
	s.Put("/kv/large", large).Want(200)
	for i, conn := range waiting {
		// a response of a few KiB is not refused
		if used := apitest.Metric(t, s, "konsul_http_memory_bytes"); used > budget+64<<10 {
			t.Fatalf("%v bytes are in use", used)
		}
		// Ten stalled clients stay. The budget serves six of them at a time, for a second.
		if i%10 != 9 {
			_ = conn.Close()
		}
	}
	s.Put("/kv/other", large).Want(200)
	if got := readStatus(waiting[reads-1]); got != 200 {
		t.Errorf("a blocking read: status %d", got)
	}
}

func TestUnfinishedHeadersShareTheBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: 256 << 10}})
		for range 30 {
			apitest.Raw(t, s, "GET / HTTP/1.1\r\nHost: localhost\r\nX-Long: "+strings.Repeat("x", 60<<10))
		}
		if used := apitest.Metric(t, s, "konsul_http_memory_bytes"); used > 256<<10 {
			t.Errorf("%v bytes are in use", used)
		}
		s.Put("/kv/a", "x").Want(200)
		s.Put("/kv/large", strings.Repeat("v", 100<<10)).Want(200)
	})
}

// A client that sends everything before it reads gets the response to a refused request, and so
// does one that stops sending.
func TestRefusedRequestsGetTheirResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{})
		conn := apitest.Raw(t, s, rawPut("/kv/large", 4<<20, strings.Repeat("v", 4<<20)))
		if got := readStatus(conn); got != 413 {
			t.Errorf("a body too large: status %d", got)
		}
		begin := time.Now()
		for target, want := range map[string]int{"/nowhere": 404, "/kv/": 400, "/kv/a?cas=x": 400} {
			if got := readStatus(apitest.Raw(t, s, rawPut(target, 100, "unfinished"))); got != want {
				t.Errorf("%s: status %d, want %d", target, got, want)
			}
		}
		if took := time.Since(begin); took > 10*time.Millisecond {
			t.Errorf("the responses waited for the bodies: %s", took)
		}
		// After a complete refused request, the next one is served on the same connection.
		conn = apitest.Raw(t, s, rawPut("/kv/a?cas=x", 4, "body")+rawPut("/kv/a", 1, "x"))
		r := bufio.NewReader(conn)
		for _, want := range []int{400, 200} {
			resp, err := http.ReadResponse(r, nil)
			if err != nil || resp.StatusCode != want {
				t.Fatalf("%+v, %v, want %d", resp, err, want)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
		}
	})
}

// Watches whose clients do not read end when they hold too much memory, and can be resumed.
func TestWatchesThatDoNotReadShareABudget(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: 2 << 20, SendTimeout: time.Hour}})
	large := strings.Repeat("v", 512<<10)
	write := func() uint64 { return s.Put("/kv/large", large).Want(200).Index() }
	live := s.Watch("/watch?prefix=")
	const stuck = 8
	for range stuck { // each comes to a stop at other values
		apitest.Raw(t, s, fmt.Sprintf("GET /watch?prefix=&from=%d HTTP/1.1\r\nHost: localhost\r\n\r\n", write()))
		live.Next()
		write()
		live.Next()
	}
	testkit.Until(t, "the end of a watch that does not read", func() bool {
		write()
		if got := live.Next(); len(got.Data) < len(large) {
			t.Fatalf("event %.100q", got.Data)
		}
		return apitest.Metric(t, s, "konsul_watchers") < stuck+1
	})
}

// Events without values take memory, too.
func TestWatchesOfEmptyValuesShareTheBudget(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{
		HTTP:   api.Config{MaxMemory: 1 << 20, SendTimeout: time.Hour},
		Native: native.Config{Keepalive: 50 * time.Millisecond},
	}, l, nil)
	from := s.Put("/kv/first", "").Want(200).Index()
	txn := new(command.Txn)
	for i := range 200 {
		txn.Then = append(txn.Then, &command.Op{Kind: command.Op_SET, Key: fmt.Appendf(nil, "%04000d", i)})
	}
	for range 12 { // more than the connection's buffers hold
		l.Apply0(txn, command.Type_TYPE_TXN)
	}
	s.Watch("/watch?key=idle")
	const stuck = 3
	for range stuck {
		got := readStatus(apitest.Raw(t, s,
			fmt.Sprintf("GET /watch?prefix=&from=%d HTTP/1.1\r\nHost: localhost\r\n\r\n", from)))
		if got != 200 {
			t.Fatalf("status %d", got)
		}
	}
	testkit.Until(t, "the end of a watch that does not read", func() bool {
		return apitest.Metric(t, s, "konsul_watchers") < stuck+1
	})
}

// An import or restore whose client is stalled is replaced by the next one.
func TestStalledTransfersAreEvicted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{SendTimeout: 4 * time.Second}})
		var stalled []net.Conn
		for range 4 {
			conn := apitest.Raw(t, s,
				"POST /import HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 100\r\n"+
					"\r\n{\"kv\":{")
			if got := readStatus(conn); got != 100 { // the node asks for the body when the import has its place
				t.Fatalf("status %d, want 100", got)
			}
			stalled = append(stalled, conn)
		}
		testkit.Until(t, "a slot for an import", func() bool {
			return s.Post("/import", `{"kv":{"a":"b"}}`).Status == 200
		})
		s.Get("/export").Want(200)
		responses := make(chan int, len(stalled))
		for _, conn := range stalled {
			go func() { responses <- readStatus(conn) }()
		}
		if got := <-responses; got != 429 {
			t.Errorf("the evicted import got status %d, want 429", got)
		}
	})
}

// A response that waited for the body would hold its memory, and its client would not count as
// stalled.
func TestAResponseDoesNotWaitForAnUnreadBody(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{})
		for _, size := range []int{1, 100 << 10} {
			s.Put("/kv/a", strings.Repeat("v", size)).Want(200)
			const get = "GET /kv/a?raw HTTP/1.1\r\nHost: localhost\r\n"
			conn, begin := apitest.Raw(t, s, get+"Content-Length: 2\r\n\r\n{"), time.Now()
			in := bufio.NewReader(conn)
			resp, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(resp.Body, make([]byte, size)); err != nil || time.Since(begin) > time.Second {
				t.Fatalf("a value of %d bytes after %s: %v", size, time.Since(begin), err)
			}
			_, _ = io.WriteString(conn, "}"+get+"\r\n")
			_ = resp.Body.Close()
			if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != http.StatusOK {
				t.Errorf("the next request on the connection: %v, %v", resp, err)
			}
		}
	})
}
