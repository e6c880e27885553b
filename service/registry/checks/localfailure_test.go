package checks

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

func TestTheNodesOwnFaultSaysNothingOfTheService(t *testing.T) {
	dial := func(err error) error {
		return &url.Error{
			Op:  "Get",
			URL: "http://x/",
			Err: &net.OpError{Op: "dial", Err: os.NewSyscallError("socket", err)},
		}
	}
	for _, c := range []struct {
		err  error
		want record.Status
	}{
		{dial(syscall.EMFILE), unknown},
		{dial(syscall.ENFILE), unknown},
		{dial(syscall.EADDRNOTAVAIL), unknown}, // no ports are left
		{dial(syscall.ENETUNREACH), unknown},   // this machine has no network
		{dial(&net.DNSError{Err: "server misbehaving", IsTemporary: true}), unknown},
		{dial(&net.DNSError{Err: "i/o timeout", IsTimeout: true}), unknown},
		{&url.Error{Err: x509.SystemRootsError{}}, unknown},
		{dial(&net.DNSError{Err: "no such host", IsNotFound: true}), record.Status_CRITICAL},
		{dial(syscall.ECONNREFUSED), record.Status_CRITICAL},
		{dial(syscall.EHOSTUNREACH), record.Status_CRITICAL},
		{dial(context.DeadlineExceeded), record.Status_CRITICAL},
	} {
		require.Equal(t, c.want, (&probe{ctx: t.Context(), check: new(record.Check)}).failed(c.err).status, "%v", c.err)
	}
}

// An unknown authority means either that the service's certificate is bad or that this machine
// has no root certificates. The latter is tested in a separate process.
func TestCertificates(t *testing.T) {
	t.Parallel()
	const bare = "KONSUL_TEST_NO_AUTHORITIES"
	srv := httptest.NewTLSServer(http.NotFoundHandler())
	defer srv.Close()
	if os.Getenv(bare) != "" {
		require.Equal(t, record.Status(unknown), probeOnce(t, record.Check_HTTP, srv.URL, testkit.Timeout).status)
		return
	}
	if haveRoots() {
		require.Equal(t, record.Status_CRITICAL, probeOnce(t, record.Check_HTTP, srv.URL, testkit.Timeout).status)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestCertificates$")
	cmd.Env = append(os.Environ(), bare+"=1", "SSL_CERT_FILE=/nowhere", "SSL_CERT_DIR=/nowhere")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// timedOut reports the cancellation of its context as a timeout.
type timedOut struct{ context.Context }

func (timedOut) Value(any) any { return nil } // hides the cause

func (c timedOut) Err() error {
	if c.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

// A name server that does not respond uses up the whole timeout of a check.
func TestAHangingNameServer(t *testing.T) {
	for kind, target := range map[record.Check_Kind]string{
		record.Check_HTTP: "http://web.test/",
		record.Check_TCP:  "web.test:80",
	} {
		ctx, cancel := context.WithCancel(t.Context())
		p := newProber()
		p.preferGo = true
		closed := make(chan struct{})
		first := sync.OnceValue(func() net.Conn {
			near, far := net.Pipe()
			go func() {
				_, _ = far.Read(make([]byte, 1))
				cancel() // the timeout ends during the lookup
				_, _ = io.Copy(io.Discard, far)
				close(closed)
			}()
			return noDeadline{near}
		})
		p.dialNameServer = func(context.Context, string, string) (net.Conn, error) { return first(), nil }
		res := p.run(timedOut{ctx}, &record.Check{Kind: kind, Target: target})
		cancel()
		require.Equal(t, record.Status(unknown), res.status, "%s", res.output)
		select {
		case <-closed:
		case <-time.After(testkit.Timeout):
			t.Fatal("the connection to the name server outlives the run")
		}
	}
}

type noDeadline struct{ net.Conn }

func (noDeadline) SetDeadline(time.Time) error { return nil }

func TestAnUnknownResultKeepsTheStatus(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, runs := &fakeNode{}, atomic.Int64{}
		r := newTestRunner(t, node, func(context.Context, *record.Check) result {
			runs.Add(1)
			return result{output: notChecked + "no files"}
		})
		passing := httpCheck("http", record.Status_PASSING)
		r.set(web, here, []*record.Check{passing}, 0)
		testkit.Until(t, "runs", func() bool { return runs.Load() > 20 })
		require.Empty(t, node.updates())

		// A check that was never run gets the reason as its output.
		r.set(web, here, []*record.Check{httpCheck("new", record.Status_CRITICAL)}, 0)
		testkit.Until(t, "the reason", func() bool { return len(node.updates()) > 0 })
		require.Equal(t, record.Status_CRITICAL, node.updates()[0].Status)
		require.Equal(t, notChecked+"no files", node.updates()[0].Output)
	})
}

// The result of a run replaces the reason why a check was not run, even if the status is the
// same.
func TestAResultReplacesTheReason(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, s := &fakeNode{}, &script{}
		s.status.Store(int32(record.Status_CRITICAL))
		r := newTestRunner(t, node, s.run)
		c := httpCheck("http", record.Status_CRITICAL)
		c.Output = notChecked + "no files"
		r.set(web, here, []*record.Check{c}, 0)
		testkit.Until(t, "the result", func() bool { return len(node.updates()) > 0 })
		require.Equal(t, "as told", node.updates()[0].Output)
	})
}

// The test stops the whole process, so it is serial.
func TestAPauseIsSeen(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		paused := watchPauses(100 * time.Millisecond)
		time.Sleep(time.Second)
		require.False(t, paused())
	})
	stopped := watchPauses(time.Millisecond)
	child, err := os.StartProcess("/bin/sh",
		[]string{"sh", "-c", fmt.Sprintf("kill -STOP %d; sleep 0.3; kill -CONT %d", os.Getpid(), os.Getpid())},
		&os.ProcAttr{})
	require.NoError(t, err)
	_, err = child.Wait()
	require.NoError(t, err)
	require.True(t, stopped())
}

// Only the node itself can reach its loopback interface. Heartbeats show whether the instance
// is alive; without them it becomes critical with its node.
func TestLoopbackTargetsOfAnAbsentNode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		mine, far  string
		target     string
		heartbeats bool
		want       record.Status // 0 = unchanged
	}{
		{"another machine, with heartbeats", "10.0.0.1:7000", "10.0.0.2:7000", "http://127.0.0.1:80/", true, 0},
		{
			"another machine, without", "10.0.0.1:7000", "10.0.0.2:7000", "http://localhost:80/", false,
			record.Status_CRITICAL,
		},
		{"the same machine", "10.0.0.1:7000", "10.0.0.1:7001", "http://[::1]:80/", false, record.Status_WARNING},
		{"a cluster on one machine", "127.0.0.1:7000", "", "http://127.0.0.1:80/", true, record.Status_WARNING},
		{"an address for all", "10.0.0.1:7000", "10.0.0.2:7000", "http://10.0.0.9:80/", true, record.Status_WARNING},
	} {
		bubble.Run(t, c.name, func(t *testing.T) {
			node, s := &fakeNode{servers: []raftstore.Server{{ID: "n1", Address: c.mine}}}, &script{}
			if c.far != "" {
				node.servers = append(node.servers, raftstore.Server{ID: "n2", Address: c.far})
			}
			s.status.Store(int32(record.Status_WARNING)) // the result of a run
			r := newTestRunner(t, node, s.run)
			check := httpCheck("http", record.Status_PASSING)
			check.Target = c.target
			task := &task{r: r, owner: web, registration: registration{"n2", c.heartbeats}, check: check}
			res, ran := task.probe(t.Context())
			require.True(t, ran)
			require.Equal(t, c.want, res.status)
		})
	}
}
