// Package audit writes the audit log through a bounded queue and one goroutine, so that requests do
// not wait for the disk.
//
// This package is not meant for other modules: its API may change in any release.
package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	// MaxLine is the size of the longest line of Write, in bytes.
	MaxLine = 2 << 10
	// maxQueue bounds the lines that wait for the file, in bytes. The second half is for the writes
	// that were admitted while the first was not full: 4,096 of them with lines of MaxLine.
	maxQueue = 16 << 20
	// maxOptional bounds the optional lines, in bytes. They do not count for maxQueue, so refused
	// requests cannot make writes fail.
	maxOptional = 4 << 20
	// writeSize is about the size of one write, in bytes. With the whole queue in one write, a file
	// that is only slow would exceed stuckAfter.
	writeSize = 64 << 10
	// maxAhead is the size of the queue from which WriteLong waits. A long line has at most 6 MiB,
	// so these lines leave the second half of the queue free.
	maxAhead = 1 << 20
	// keepQueue is the size up to which the memory of the queue is reused.
	keepQueue = 1 << 20

	retryEvery = time.Second
	// pollEvery is how often WriteLong looks at the queue.
	pollEvery = 5 * time.Millisecond
	// stuckAfter is how long one write may take before the file counts as hanging.
	stuckAfter = 5 * time.Second
	// closeTime bounds how long Close waits for the last lines.
	closeTime = 2 * time.Second
)

// Stdout is the path that stands for standard output.
const Stdout = "-"

// Config configures a Log.
type Config struct {
	Path string // or Stdout
	// Required makes Ready return an error while the file cannot be written.
	Required   bool
	Logger     hclog.Logger          // nil for none
	Registerer prometheus.Registerer // nil for none
}

// Log is an open audit log. A nil Log discards all lines, and is always ready. Its methods may be
// used from any goroutine.
type Log struct {
	cfg     Config
	log     hclog.Logger
	dropped prometheus.Counter

	mu    sync.Mutex
	queue []byte
	// The lines that are queued or being written, by kind.
	regular, optional backlog
	err               error // of the last write
	began             mono.Instant

	wake chan struct{} // capacity 1
	stop chan struct{}
	done chan struct{}

	file *os.File // only the goroutine uses it
}

// Open returns a log and starts its goroutine. A file that cannot be opened is not an error: the
// log keeps retrying, and Trouble returns the reason.
func Open(cfg Config) *Log {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Registerer == nil {
		cfg.Registerer = prometheus.NewRegistry()
	}
	l := &Log{
		cfg: cfg, log: cfg.Logger.Named("audit"),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "konsul_audit_lines_dropped_total", Help: "Lines that are missing in the audit log (audit.file), " +
				"because they could not be written in time.",
		}),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	cfg.Registerer.MustRegister(l.dropped, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "konsul_audit_failing", Help: "1 while the audit log (audit.file) cannot be written.",
	}, func() float64 {
		if l.Trouble() != nil {
			return 1
		}
		return 0
	}))
	l.wake <- struct{}{} // opens the file
	go l.run()
	return l
}

// Write queues a line, which ends with a newline. It counts for the share of a token; "" = none.
// Write does not wait. If the queue is full, the line is dropped and counted. An optional line,
// such as one about a refused request, is dropped when the token has used its share, and Trouble
// does not report that.
func (l *Log) Write(tokenName string, line []byte, optional bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kind := &l.regular
	fits := kind.size+len(line) <= maxQueue // Ready has checked the share
	if optional {
		kind = &l.optional
		fits = kind.admits(tokenName, len(line), maxOptional)
	}
	if !fits {
		l.dropped.Inc()
		kind.lost++
		if kind.lost == 1 {
			l.log.Error("lines are missing in the audit log, because writing the file is too slow", "file", l.cfg.Path)
		}
		return
	}
	l.queue = append(l.queue, line...)
	kind.add(tokenName, len(line))
	l.signal()
}

// WriteLong queues a line that may exceed MaxLine. appendLine appends it. WriteLong waits until the
// queue is short, so that long lines displace no others. While the file cannot be written, it
// returns an error if the log is required, and otherwise treats the line as optional.
func (l *Log) WriteLong(ctx context.Context, tokenName string, appendLine func([]byte) []byte) error {
	for !l.appendIfShort(tokenName, appendLine) {
		if trouble := l.Trouble(); trouble != nil {
			if l.cfg.Required {
				return trouble
			}
			l.Write(tokenName, appendLine(nil), true)
			return nil
		}
		if err := sleep.For(ctx, pollEvery); err != nil {
			return l.explain(errSlow)
		}
	}
	return nil
}

func (l *Log) appendIfShort(tokenName string, appendLine func([]byte) []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.regular.size >= maxAhead {
		return false
	}
	before := len(l.queue)
	l.queue = appendLine(l.queue)
	l.regular.add(tokenName, len(l.queue)-before)
	l.signal()
	return true
}

// signal wakes the goroutine.
func (l *Log) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

var errSlow = errors.New("the file is too slow for the request rate")

// Ready returns an error if the log is required and the line about another write might be lost.
// As the queue fills, the token with the most bytes in it is refused first.
func (l *Log) Ready(tokenName string) error {
	if l == nil || !l.cfg.Required {
		return nil
	}
	if err := l.Trouble(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.regular.admits(tokenName, 0, maxQueue/2) {
		return l.explain(errSlow)
	}
	return nil
}

// Trouble returns why the file cannot be written at the moment; nil if it can.
func (l *Log) Trouble() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.err != nil:
		return l.explain(l.err)
	case l.began.Longer(stuckAfter):
		return l.explain(errors.New("it hangs"))
	case l.regular.lost > 0:
		return l.explain(errSlow)
	}
	return nil
}

func (l *Log) explain(err error) error {
	return fmt.Errorf("the audit log %s cannot be written: %w (audit.file)", l.cfg.Path, err)
}

// Close writes the lines that are queued, waiting at most closeTime, and closes the log.
func (l *Log) Close() {
	if l == nil {
		return
	}
	close(l.stop)
	select {
	case <-l.done:
	case <-time.After(closeTime): // a hanging write cannot be cancelled
	}
	if err := l.Trouble(); err != nil {
		l.log.Error("the last lines of the audit log are missing", "error", err)
	}
}

func (l *Log) run() {
	defer close(l.done)
	var lines []byte
	for stopped := false; !stopped; {
		select {
		case <-l.wake:
		case <-l.stop:
			stopped = true
		}
		lines = l.take(lines)
		if !l.writeAll(lines) {
			return
		}
	}
	if l.file != nil && l.file != os.Stdout {
		_ = l.file.Close() // each line was written when Write returned
	}
}

// take returns the queued lines, and reuses the buffer used for the next ones.
func (l *Log) take(used []byte) []byte {
	if cap(used) > keepQueue {
		used = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := l.queue
	l.queue = used[:0]
	l.regular.beginWrite()
	l.optional.beginWrite()
	return lines
}

// writeAll retries until all lines are written. It returns false if the log was closed before.
func (l *Log) writeAll(lines []byte) bool {
	for at := 0; ; {
		l.began.Set(time.Now())
		opened, err := l.open()
		if opened { // repeat a line that was only partly written to the previous file
			at = bytes.LastIndexByte(lines[:at], '\n') + 1
		}
		for err == nil && at < len(lines) {
			l.began.Set(time.Now())
			var n int
			n, err = l.file.Write(firstLines(lines[at:]))
			at += n
		}
		l.began.Clear()
		l.wrote(err)
		if err == nil {
			return true
		}
		select {
		case <-time.After(retryEvery):
		case <-l.stop:
			return false
		}
	}
}

// firstLines returns the lines that begin within writeSize bytes. A write never ends inside a line,
// because the node's log may use the same file.
func firstLines(lines []byte) []byte {
	_, rest, _ := bytes.Cut(lines[min(len(lines), writeSize):], []byte("\n"))
	return lines[:len(lines)-len(rest)]
}

// wrote records the result of a write, and logs when it differs from the last one.
func (l *Log) wrote(err error) {
	l.mu.Lock()
	failed := l.err != nil
	lost := l.regular.lost + l.optional.lost
	l.err = err
	if err == nil {
		l.regular.endWrite()
		l.optional.endWrite()
	}
	l.mu.Unlock()
	switch {
	case err != nil && !failed:
		l.log.Error("the audit log cannot be written; retrying every second",
			"file", l.cfg.Path, "required", l.cfg.Required, "error", err)
	case err == nil && (failed || lost > 0):
		l.log.Warn("audit logging resumed", "file", l.cfg.Path, "lines_missing", lost)
	}
}

// open opens the file if it is not open, or if its path leads to another one: log rotation moves
// it.
func (l *Log) open() (opened bool, err error) {
	if l.cfg.Path == Stdout {
		l.file = os.Stdout
		return false, nil
	}
	if l.file != nil {
		atPath, pathErr := os.Stat(l.cfg.Path)
		current, fileErr := l.file.Stat()
		if pathErr == nil && fileErr == nil && os.SameFile(atPath, current) {
			return false, nil
		}
		_ = l.file.Close()
		l.file = nil
	}
	f, err := os.OpenFile(l.cfg.Path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return false, err
	}
	l.file = f
	return true, nil
}
