package compare

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A proxy holds at most maxChunks reads of chunkSize bytes for each direction of a connection.
const (
	maxChunks = 1024
	chunkSize = 64 << 10
)

// delayProxy forwards TCP connections to a member, and delays the data in both directions. Unlike
// netem, it needs neither root nor a kernel module.
type delayProxy struct {
	listener net.Listener
	target   string
	delay    time.Duration
	cancel   context.CancelFunc
	running  sync.WaitGroup
	// passed counts the bytes of both directions.
	passed atomic.Int64
}

func startDelayProxy(listener net.Listener, target string, delay time.Duration) *delayProxy {
	ctx, cancel := context.WithCancel(context.Background())
	p := &delayProxy{listener: listener, target: target, delay: delay, cancel: cancel}
	p.running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.forward(ctx, conn) })
		}
	})
	return p
}

// stop closes the listener and all connections.
func (p *delayProxy) stop() {
	p.listener.Close()
	p.cancel()
	p.running.Wait()
}

// forward connects the caller to the target until one of them closes its connection or ctx ends.
func (p *delayProxy) forward(ctx context.Context, caller net.Conn) {
	defer caller.Close()
	target, err := new(net.Dialer).DialContext(ctx, "tcp", p.target)
	if err != nil {
		return // the member has not started yet, and the caller tries again
	}
	defer target.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	relay := func(dst, src net.Conn) {
		defer cancel()
		alarm, err := newAlarm()
		if err != nil {
			return // the caller sees a broken connection
		}
		defer alarm.close()
		copyDelayed(countingWriter{dst, &p.passed}, src, p.delay, alarm.sleepUntil)
	}
	p.running.Go(func() { relay(target, caller) })
	p.running.Go(func() { relay(caller, target) })
	<-ctx.Done()
}

// countingWriter adds the written bytes to a counter.
type countingWriter struct {
	io.Writer
	count *atomic.Int64
}

func (w countingWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	w.count.Add(int64(n))
	return n, err
}

// copyDelayed copies src to dst until src ends. It continues to read while earlier data waits, so
// that the delays do not add up.
func copyDelayed(dst io.Writer, src io.Reader, delay time.Duration, sleepUntil func(time.Time)) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, maxChunks)
	go func() {
		defer close(chunks)
		buffer := make([]byte, chunkSize)
		for {
			n, err := src.Read(buffer)
			if n > 0 {
				chunks <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
			}
			if err != nil {
				return
			}
		}
	}()
	for c := range chunks {
		sleepUntil(c.due)
		_, _ = dst.Write(c.data) // the copy in the other direction detects a broken connection
	}
}
