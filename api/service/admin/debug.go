package admin

import (
	"cmp"
	"context"
	"io"
	"runtime/pprof"
	"runtime/trace"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/api/internal/admission"
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Diagnosis is the permission for profiles, the configuration and the log level. They reveal no
// data, but they can slow a node down or fill its log, so the token of a monitoring system
// (cluster: read) is not enough.
var Diagnosis = permission.On(acl.Cluster, acl.Write)

const (
	// maxProfileSeconds bounds a CPU profile and a trace.
	maxProfileSeconds = 60
	// A trace ends early when it has fullProfile bytes. The runtime then still writes its buffers.
	// A profile of more than maxProfile bytes fails.
	fullProfile, maxProfile = 8 << 20, 16 << 20
)

// requireProcess authorizes an operation that affects the whole process.
func (a *Admin) requireProcess(c *request.Caller) error {
	if err := request.Require(c, Diagnosis); err != nil {
		return err
	}
	if a.cfg.SharedProcess {
		return apierror.New("not_found", "this node is embedded in another program, which must set server.Config.AllowDebug "+
			"to offer profiles and changes of the log level")
	}
	return nil
}

// ProfileOptions selects a profile of this process.
type ProfileOptions struct {
	// Name is profile (the CPU), trace, heap, allocs or goroutine.
	Name string
	// Seconds is the duration of a CPU profile or a trace; 0 = 30 and 1.
	Seconds uint64
	// Text selects text instead of pprof's format, for heap, allocs and goroutine.
	Text bool
}

// recorders are the profiles that take time.
var recorders = map[string]struct {
	start   func(io.Writer) error
	stop    func()
	seconds uint64
}{
	"profile": {pprof.StartCPUProfile, pprof.StopCPUProfile, 30},
	"trace":   {trace.Start, trace.Stop, 1},
}

// Profile takes a profile and passes it to send. It needs Diagnosis, and no leader. Errors:
// not_found, bad_request, overloaded, already_running, too_large.
//
// A profile has names of functions and numbers, but no contents of memory. For that reason there is
// no dump of goroutines with their arguments, which could be parts of keys or secrets.
func (a *Admin) Profile(ctx context.Context, c *request.Caller, o ProfileOptions, send func([]byte) error) error {
	if err := a.requireProcess(c); err != nil {
		return err
	}
	_, records := recorders[o.Name]
	job := admission.ProfileJob
	switch {
	case records && (o.Text || o.Seconds > maxProfileSeconds):
		return apierror.BadRequest("%s takes at most %d seconds, and has no text form", o.Name, maxProfileSeconds)
	case records:
		job = admission.RecordingJob
	case !slices.Contains([]string{"heap", "allocs", "goroutine"}, o.Name):
		return apierror.New("not_found", "there is no such profile; the profiles are profile, trace, heap, allocs and goroutine")
	case o.Seconds > 0:
		return apierror.BadRequest("%s takes no seconds; compare two profiles with go tool pprof -base", o.Name)
	}
	leave, err := request.TakeSlot(c, job) // until the response is sent, so that the slots bound the buffers
	if err != nil {
		return err
	}
	defer leave()
	ctx, cancel := a.backend.UntilDrained(ctx)
	defer cancel(nil)
	out := &profileBuffer{full: func() { cancel(nil) }}
	switch {
	case records:
		err = recordProfile(ctx, c, o, out)
	case o.Text:
		err = pprof.Lookup(o.Name).WriteTo(out, 1)
	default:
		err = pprof.Lookup(o.Name).WriteTo(out, 0)
	}
	if err := cmp.Or(out.err, err, request.Recheck(c)); err != nil {
		return err
	}
	return send(out.data)
}

// recordProfile writes a CPU profile or a trace. If ctx ends early, the result is valid but
// shorter.
func recordProfile(ctx context.Context, c *request.Caller, o ProfileOptions, out io.Writer) error {
	r := recorders[o.Name]
	d := time.Duration(cmp.Or(o.Seconds, r.seconds)) * time.Second
	c.Ticket().ExtendDeadlines(d)
	if err := r.start(out); err != nil {
		return apierror.New("already_running", "%v", err)
	}
	defer r.stop()
	_ = sleep.For(ctx, d)
	return nil
}

// profileBuffer collects a profile. The runtime would buffer a trace without a bound if it wrote to
// a slow client.
type profileBuffer struct {
	data []byte
	full func()
	err  error
}

func (b *profileBuffer) Write(p []byte) (int, error) {
	if b.err != nil || len(b.data)+len(p) > maxProfile {
		b.err = apierror.TooLarge("profile", maxProfile)
		return 0, b.err
	}
	b.data = append(b.data, p...)
	if len(b.data) >= fullProfile {
		b.full()
	}
	return len(p), nil
}

// Options returns Config.Options. It needs Diagnosis, and no leader.
func (a *Admin) Options(c *request.Caller) (string, error) {
	if err := request.Require(c, Diagnosis); err != nil {
		return "", err
	}
	return a.cfg.Options, nil
}

// LogLevel returns the level of this node's log. It needs Diagnosis, and no leader.
func (a *Admin) LogLevel(c *request.Caller) (wire.LogLevel, error) {
	if err := request.Require(c, Diagnosis); err != nil {
		return wire.LogLevel{}, err
	}
	return wire.LogLevel{Level: a.backend.Config().Logger.GetLevel().String()}, nil
}

// SetLogLevel sets the level of Config.Logger, which all loggers of the node share. It needs
// Diagnosis, and no leader.
func (a *Admin) SetLogLevel(c *request.Caller, in wire.LogLevel) error {
	if err := a.requireProcess(c); err != nil {
		return err
	}
	if !slices.Contains(wire.LogLevels, in.Level) {
		return apierror.BadRequest("level must be trace, debug, info, warn or error")
	}
	c.AddSubject([]byte(in.Level))
	log, level := a.backend.Config().Logger, hclog.LevelFromString(in.Level)
	before := log.GetLevel()
	log.SetLevel(min(level, hclog.Info)) // so that the next line appears at every level
	log.Info("log level changed", "from", before.String(), "to", in.Level, "request_id", c.RequestID)
	log.SetLevel(level)
	return nil
}
