package api_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// Clients that send nothing, send slowly or do not read must not block others.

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

// send opens a connection from an address, and sends text in the background. Call it in a bubble.
func send(t *testing.T, to, from, text string) net.Conn {
	t.Helper()
	conn, err := bubble.Network{From: from}.DialContext(t.Context(), "tcp", to)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	go func() { _, _ = io.WriteString(conn, text) }()
	return conn
}

// hostileAddress differs from the address of the test's other requests.
const hostileAddress = "10.0.0.66"

// hostile is send from hostileAddress. It returns when the node has done what it can.
func hostile(t *testing.T, s *apitest.Server, text string) net.Conn {
	t.Helper()
	conn := send(t, s.HTTP.Listener.Addr().String(), hostileAddress, text)
	synctest.Wait()
	return conn
}

// wantNoWait fails if the requests in do wait for anything. Call it in a bubble.
func wantNoWait(t *testing.T, do func()) {
	t.Helper()
	begin := time.Now()
	do()
	require.Less(t, time.Since(begin), 100*time.Millisecond)
}

func rawGet(target string) string { return "GET " + target + " HTTP/1.1\r\nHost: localhost\r\n\r\n" }

// wantProbes checks that health checks are served in time. Call it in a bubble.
func wantProbes(t *testing.T, s *apitest.Server) {
	t.Helper()
	for _, path := range []string{"/health/live", "/health/ready", "/health"} {
		begin := time.Now()
		probe := apitest.Raw(t, s, "GET "+path+" HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
		if got := readStatus(probe); got != 200 {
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

func TestSilentConnectionsAreDisplaced(t *testing.T) {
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

// When all connections are busy, health checks still work.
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
		release()
		require.Equal(t, 404, readStatus(busy[7]))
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
			unfinished = append(unfinished, hostile(t, s, rawPut("/kv/large", len(large)+1, large)))
			require.LessOrEqual(t, apitest.Metric(t, s, "konsul_http_memory_bytes"), float64(budget))
		}
		wantNoWait(t, func() {
			require.Equal(t, 200, readStatus(hostile(t, s, rawPut("/kv/small", 1, "x"))))
			s.Put("/kv/other", large).Want(200)
		})
		require.Equal(t, 429, readStatus(unfinished[29]))
		for _, conn := range unfinished {
			_ = conn.Close()
		}
		testkit.Until(t, "the release of the memory",
			func() bool { return apitest.Metric(t, s, "konsul_http_memory_bytes") == 0 })
	})
}

func TestSlowReadersShareABudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const budget = 2 << 20
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: budget}})
		large := strings.Repeat("v", 512<<10)
		s.Put("/kv/large", large).Want(200)
		for i := range 6 { // more than the budget serves
			hostile(t, s, rawGet(fmt.Sprint("/kv/large?raw=", i%2 == 0)))
		}
		require.InDelta(t, budget*3/4, apitest.Metric(t, s, "konsul_http_memory_bytes"), budget/4)
		wantNoWait(t, func() {
			require.Len(t, s.Get("/kv/large?raw=true").Want(200).Body, len(large))
			s.Put("/kv/other", large).Want(200)
			require.Equal(t, 404, readStatus(hostile(t, s, rawGet("/kv/small"))), "a small get needs no memory")
		})
	})
}

// One change wakes all blocking reads of a key, even if their clients do not read.
func TestBlockingReadsShareABudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const budget, reads = 2 << 20, 100
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: budget}})
		large := strings.Repeat("v", 300<<10)
		index := s.Put("/kv/large", large).Want(200).Index()
		var waiting []net.Conn
		for range reads {
			waiting = append(waiting, hostile(t, s, rawGet(fmt.Sprint("/kv/large?index=", index))))
		}
		s.Put("/kv/large", large).Want(200)
		synctest.Wait()
		require.LessOrEqual(t, apitest.Metric(t, s, "konsul_http_memory_bytes"), float64(budget))
		wantNoWait(t, func() {
			s.Put("/kv/other", large).Want(200)
			s.Get("/kv/other").Want(200)
		})
		statuses := make(chan int, reads)
		for _, conn := range waiting {
			go func() {
				statuses <- readStatus(conn)
				_ = conn.Close()
			}()
		}
		for range reads {
			require.Equal(t, 200, <-statuses)
		}
	})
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

// A header of tiny fields takes many times its size. It may also arrive with the previous request.
func TestUnfinishedHeadersAreBounded(t *testing.T) {
	unfinished := "GET / HTTP/1.1\r\n" + headerFields(490)
	for name, text := range map[string]string{"first": unfinished, "pipelined": rawGet("/health/live") + unfinished} {
		bubble.Run(t, name, func(t *testing.T) {
			s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: 2 << 20}})
			other := apitest.Raw(t, s, "GET /health/live HTTP/1.1\r\nHost: localhost\r\n")
			for range 200 {
				hostile(t, s, text)
			}
			require.Less(t, apitest.Metric(t, s, "konsul_http_connections"), 30.0)
			_, err := io.WriteString(other, "\r\n")
			require.NoError(t, err)
			require.Equal(t, 200, readStatus(other))
		})
	}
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

// Watches whose clients do not read keep events that the node would otherwise drop.
func TestWatchesThatDoNotReadShareABudget(t *testing.T) {
	testkit.Long(t)
	bubble.Serial(t, func(t *testing.T) {
		const watches, size = 400, 512 << 10
		s := greedy(t, apitest.Config{})
		live := s.Watch("/watch?key=large")
		var stuck []net.Conn
		for range watches {
			stuck = append(stuck, hostile(t, s, rawGet("/watch?key=large")))
		}
		wantNoWait(t, func() {
			for range 3 {
				s.Put("/kv/large", strings.Repeat("v", size)).Want(200)
				require.Greater(t, len(live.Next().Data), size)
				// The count below needs each watch to have run before the next write. A late one
				// would take two events at once, or none yet.
				synctest.Wait()
			}
		})
		// Each watch that has got the event holds two chunks for sending it.
		holders := apitest.Metric(t, s, "konsul_http_memory_bytes") / (2 * api.ChunkSize)
		require.InDelta(t, (64<<20)*4/5/size, holders, 5)

		received := make(chan error, watches)
		for _, conn := range stuck {
			go func() {
				_, err := io.CopyN(io.Discard, conn, 3*size)
				received <- err
				_ = conn.Close()
			}()
		}
		for range watches {
			require.NoError(t, <-received)
		}
	})
}

func TestStalledTransfersLeaveASlotForOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{})
		const stalled = "POST /import HTTP/1.1\r\nHost: localhost\r\n" +
			"Expect: 100-continue\r\nContent-Length: 100\r\n\r\n{\"kv\":{"
		// The node asks for the body when the import has its slot.
		for _, want := range []int{100, 100, 100, 100, 429} {
			require.Equal(t, want, readStatus(hostile(t, s, stalled)))
		}
		wantNoWait(t, func() {
			s.Post("/import", `{"kv":{"a":"b"}}`).Want(200)
			s.Get("/export").Want(200)
		})
	})
}

// A response that waited for the body would hold its memory meanwhile.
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

// A client that is still sending could lose the response if the node closed the connection.
func TestTheRestOfAFailedUploadIsRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{})
		body := `{"kv":{"a":!` + strings.Repeat(" ", 4<<20)
		conn := apitest.Raw(t, s, fmt.Sprintf("POST /import HTTP/1.1\r\nHost: localhost\r\n"+
			"Expect: 100-continue\r\nContent-Length: %d\r\n\r\n", len(body)))
		require.Equal(t, http.StatusContinue, readStatus(conn))
		_, err := io.WriteString(conn, body)
		require.NoError(t, err)
		require.Equal(t, http.StatusBadRequest, readStatus(conn))
	})
}

// A list that has begun must not lack the memory for a later value.
func TestConcurrentListsOfLargeValuesAreComplete(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: 4 << 20}})
		for i, size := range []int{40_000, 40_000, 40_000, 500_000} {
			s.Put(fmt.Sprint("/kv/a/", i), strings.Repeat("x", size)).Want(200)
		}
		var clients sync.WaitGroup
		for i := range 64 {
			target := []string{"/kv?prefix=a/&values=true", stateWatch + "&wait=0s"}[i%2]
			conn := send(t, s.HTTP.Listener.Addr().String(), fmt.Sprint("10.0.1.", i/2), rawGet(target))
			clients.Go(func() {
				time.Sleep(10 * time.Millisecond) // the other lists begin meanwhile
				resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
				if !assert.NoError(t, err, target) {
					return
				}
				defer resp.Body.Close()
				n, err := io.Copy(io.Discard, resp.Body)
				assert.NoError(t, err, target)
				assert.Greater(t, n, int64(620_000), target)
			})
		}
		clients.Wait()
	})
}
