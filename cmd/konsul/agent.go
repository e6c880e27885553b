//go:build !windows

package main

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"runtime"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/server"
	"github.com/neogan74/konsul/server/config"
)

const (
	// stopTimeout is the time after drain_delay at which the process exits even if the stop hangs,
	// for example because of a dead disk. The systemd unit and docker-compose.yml kill it after 30
	// seconds.
	stopTimeout = 25 * time.Second
	// signalDebounce is the time within which a second signal is ignored. timeout(1) and shells
	// send a signal to the process and again to its group.
	signalDebounce = time.Second
)

// agent runs a node and handles signals and fatal errors.
type agent struct {
	cfg    *config.Result
	reload func() (*config.Result, error)
	p      program
	output logOutput
	log    hclog.Logger
	// fatal gets the error that stops the replica. Its buffer holds one error; later ones are
	// dropped.
	fatal chan error
	// signalDebounce has the value of the constant; tests override it.
	signalDebounce time.Duration

	// Only the goroutine of run uses these fields.
	node          *server.Server // nil during the start
	reloadPending bool           // SIGHUP arrived during the start, maybe after the files were read
}

func newAgent(cfg *config.Result, reload func() (*config.Result, error), p program, output logOutput) *agent {
	return &agent{
		cfg:            cfg,
		reload:         reload,
		p:              p,
		output:         output,
		log:            output.logger(cfg.Log),
		fatal:          make(chan error, 1),
		signalDebounce: signalDebounce,
	}
}

// run returns when the node has stopped. The node starts and stops on its own goroutine, so that
// run can handle a second signal or a fatal error meanwhile. Cancelling ctx stops the node.
func (a *agent) run(ctx context.Context) error {
	a.log.Info("konsul is starting", "version", programVersion(), "go", runtime.Version(), "pid", os.Getpid())
	memoryLimit := limitHeap(a.log) // before the start, because the node derives its connection limit from it

	// asked is closed to stop the node. It is not a context that ends with this function, because
	// after a fatal error the node must not close its parts.
	asked := make(chan struct{})
	ended := make(chan error, 1)
	started := make(chan *server.Server, 1)
	go func() { ended <- a.serve(started, asked) }()
	running, stopped := context.WithCancel(ctx)
	defer stopped()
	go releaseWhenQuiet(running, quietAfter)
	go adaptGCPercent(running)

	askedToStop := false
	var firstSignal time.Time
	var overdue <-chan time.Time
	limit := a.cfg.DrainDelay + stopTimeout
	stop := func() {
		if !askedToStop {
			askedToStop = true
			overdue = time.After(limit)
			close(asked)
		}
	}
	done := ctx.Done()
	for {
		select {
		case a.node = <-started:
			if memoryLimit > 0 {
				go leaveRoomForIndexes(running, a.log, memoryLimit, a.node.IndexBytes)
			}
			if a.reloadPending {
				a.node.ReloadCredentials()
			}
		case err := <-ended:
			return err
		case err := <-a.fatal:
			return fmt.Errorf("fatal: this node cannot continue: %w", err)
		case <-overdue:
			return fmt.Errorf("the node did not stop within %v; exiting anyway", limit)
		case <-done:
			done = nil
			stop()
		case sig := <-a.p.signals:
			switch {
			case sig == syscall.SIGHUP:
				a.reconfigure()
			case askedToStop && time.Since(firstSignal) < a.signalDebounce:
				// A duplicate of the first signal.
			case askedToStop:
				return fmt.Errorf("received a second signal (%v); exiting immediately", sig)
			default:
				firstSignal = time.Now()
				a.log.Info("stopping", "signal", sig.String())
				stop()
			}
		}
	}
}

// serve starts the node and sends it to started. It stops the node when asked is closed or the node
// fails.
func (a *agent) serve(started chan<- *server.Server, asked <-chan struct{}) error {
	metrics, err := newMetrics()
	if err != nil {
		return err
	}
	metrics.MustRegister(a.output.metric())
	node, err := server.Start(server.Config{
		Options:    a.cfg,
		Logger:     a.log,
		Metrics:    metrics,
		AllowDebug: true,
		Fatal:      a.die,
		Version:    programVersion(),
		Revision:   revision(),
	})
	if err != nil {
		return err
	}
	started <- node
	notifyReady(a.log)
	if a.p.started != nil {
		a.p.started(node.Addr())
	}
	select {
	case <-asked:
	case <-node.Failed():
	}
	if err := node.Close(); err != nil {
		return err
	}
	a.log.Info("stopped")
	return nil
}

// die ends the process because the replica cannot continue. It does not return, because its caller
// is applying an entry and must not continue.
func (a *agent) die(err error) {
	select {
	case a.fatal <- err:
	default:
	}
	select {}
}

// reconfigure reads the configuration again. It applies the options that can change while the node
// runs, and logs the others.
func (a *agent) reconfigure() {
	if a.node != nil {
		a.node.ReloadCredentials()
	} else {
		a.reloadPending = true
	}
	next, err := a.reload()
	if err != nil {
		a.log.Error("reloading the configuration failed; keeping the old one", "error", err)
		return
	}
	a.log.SetLevel(hclog.LevelFromString(next.Log.Level))
	a.log.Info("configuration reloaded", "log_level", next.Log.Level)
	for _, o := range config.Options() {
		if o.Key != "log.level" && !reflect.DeepEqual(o.Get(&a.cfg.Config), o.Get(&next.Config)) {
			a.log.Warn("a changed option needs a restart to take effect", "option", o.Key, "source", next.Source(o.Key))
		}
	}
}
