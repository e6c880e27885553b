//go:build !windows

package main

import (
	"errors"
	"io"
	stdlog "log" //nolint:depguard // only to redirect what libraries log
	"os"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/internal/loglimit"
	"github.com/neogan74/konsul/server/config"
)

// logOutput is the standard error of a node or a host agent. Writing to it never blocks.
type logOutput struct {
	queue       *loglimit.Queue
	writer      io.Writer // writes to queue
	ownsProcess bool      // false in tests, which run many agents in one process
}

func newLogOutput(p program) logOutput {
	queue := loglimit.NewQueue(p.stderr)
	o := logOutput{queue: queue, writer: queue, ownsProcess: p.stderr == os.Stderr}
	if p.journal {
		o.writer = withPriorities(queue)
	}
	return o
}

// logger returns the logger of the process. It also takes the lines of the package log.
func (o logOutput) logger(cfg config.Log) hclog.Logger {
	log := loglimit.New(hclog.LoggerOptions{
		Name:       "konsul",
		Level:      hclog.LevelFromString(cfg.Level),
		Output:     o.writer,
		JSONFormat: cfg.Format == "json",
	})
	o.queue.ReportTo(log)
	if o.ownsProcess {
		stdlog.SetFlags(0)
		stdlog.SetOutput(loglimit.Standard(log, o.queue.Flush))
	}
	return log
}

// metric returns the counter of dropped lines.
func (o logOutput) metric() prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "konsul_log_lines_dropped_total",
		Help: "Lines that are missing from the log, because standard error stalled or failed.",
	}, func() float64 { return float64(o.queue.Dropped()) })
}

// finish writes the last lines and the error of a command, if any. The error that it returns has an
// exit status but no message, because cli.Execute could block while it prints one.
func (o logOutput) finish(err error) error {
	defer o.queue.Flush()
	exit, ok := errors.AsType[*cli.ExitError](failed(err))
	if !ok {
		return nil
	}
	cli.Report(o.writer, err)
	return &cli.ExitError{Code: exit.Code}
}
