package admin

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"slices"
	"time"

	"github.com/google/pprof/profile"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

const (
	// maxProfileSeconds bounds the duration of a profile.
	maxProfileSeconds = 60
	// A trace ends early when it has fullProfile bytes. The runtime then still writes its buffers.
	// A profile of more than maxProfile bytes fails.
	fullProfile, maxProfile = 8 << 20, 16 << 20
	// maxStacks bounds the goroutines of writeStacks. Each stops the process for about 10 µs, even
	// when the buffer is full, so a leader with many clients would lose its lease.
	maxStacks = 10_000
)

// ProfileOptions selects a profile of this process. They are the parameters of net/http/pprof.
// Importing that package would add routes to the default mux of a program that embeds a node.
type ProfileOptions struct {
	// Name is profile (the CPU), trace, heap, allocs or goroutine.
	Name string
	// Seconds is the duration of a CPU profile or a trace; 0 = 30 and 1. For the other profiles it
	// selects the change during that time.
	Seconds float64
	// Debug above 0 selects text for heap, allocs and goroutine. From 2, goroutine lists each
	// goroutine with its state.
	Debug uint64
	// GC runs the garbage collector before heap and allocs, which show its last cycle.
	GC bool
}

// Text reports whether the profile is text.
func (o ProfileOptions) Text() bool { return o.Debug > 0 && !o.records() }

func (o ProfileOptions) records() bool {
	_, ok := recorders[o.Name]
	return ok
}

func (o ProfileOptions) duration() time.Duration {
	return time.Duration(cmp.Or(o.Seconds, recorders[o.Name].seconds) * float64(time.Second))
}

func (o ProfileOptions) check() error {
	inRange := o.Seconds >= 0 && o.Seconds <= maxProfileSeconds // false for NaN
	switch {
	case !o.records() && !slices.Contains([]string{"heap", "allocs", "goroutine"}, o.Name):
		return apierror.New("not_found",
			"there is no such profile; the profiles are profile, trace, heap, allocs and goroutine")
	case !inRange:
		return apierror.BadRequest("parameter seconds must be from 0 to %d", maxProfileSeconds)
	case o.Text() && o.Seconds > 0:
		return apierror.BadRequest("the change of a profile has no text form; omit seconds or debug")
	}
	return nil
}

// recorders are the profiles that the runtime writes while it records them.
var recorders = map[string]struct {
	start   func(io.Writer) error
	stop    func()
	seconds float64
}{
	"profile": {pprof.StartCPUProfile, pprof.StopCPUProfile, 30},
	"trace":   {trace.Start, trace.Stop, 1},
}

// Profile takes a profile and passes it to send. It needs Diagnosis, and no leader. Errors:
// not_found, bad_request, overloaded, already_running, too_large.
//
// A profile has names of functions and numbers, but no contents of memory. If ctx ends early, the
// profile is valid but covers less time.
func (a *Admin) Profile(ctx context.Context, c *request.Caller, o ProfileOptions, send func([]byte) error) error {
	if err := cmp.Or(a.requireProcess(c), o.check()); err != nil {
		return err
	}
	job := admission.ProfileJob
	if o.records() {
		job = admission.RecordingJob
	}
	leave, err := request.TakeSlot(c, job) // until the response is sent, so that the slots bound the buffers
	if err != nil {
		return err
	}
	defer leave()
	if d := o.duration(); d > 0 {
		c.Ticket().ExtendDeadlines(d)
	}
	ctx, cancel := a.backend.UntilDrained(ctx)
	defer cancel(nil)
	out := &profileBuffer{full: func() { cancel(nil) }}
	switch {
	case o.records():
		err = recordProfile(ctx, o, out)
	case o.Seconds > 0:
		err = writeDelta(ctx, o, out)
	case o.Name == "goroutine" && o.Debug >= 2:
		err = writeStacks(out)
	default:
		err = writeProfile(o, out)
	}
	if err := cmp.Or(out.err, err, request.Recheck(c)); err != nil {
		return err
	}
	return send(out.data)
}

// recordProfile writes a CPU profile or a trace.
func recordProfile(ctx context.Context, o ProfileOptions, out io.Writer) error {
	r := recorders[o.Name]
	if err := r.start(out); err != nil {
		return apierror.New("already_running", "%v", err)
	}
	defer r.stop()
	_ = sleep.For(ctx, o.duration())
	return nil
}

// writeProfile writes the current state of heap, allocs or goroutine.
func writeProfile(o ProfileOptions, out io.Writer) error {
	if o.GC && o.Name != "goroutine" {
		runtime.GC()
	}
	return pprof.Lookup(o.Name).WriteTo(out, int(min(o.Debug, 1)))
}

// writeDelta writes the change of a profile during o.Seconds.
func writeDelta(ctx context.Context, o ProfileOptions, out io.Writer) error {
	before, err := currentProfile(o)
	if err != nil {
		return err
	}
	_ = sleep.For(ctx, o.duration())
	after, err := currentProfile(o)
	if err != nil {
		return err
	}
	before.Scale(-1)
	delta, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return err
	}
	delta.TimeNanos = after.TimeNanos
	delta.DurationNanos = after.TimeNanos - before.TimeNanos
	return delta.Write(out)
}

func currentProfile(o ProfileOptions) (*profile.Profile, error) {
	b := &profileBuffer{full: func() {}}
	err := writeProfile(o, b)
	if err := cmp.Or(b.err, err); err != nil {
		return nil, err
	}
	return profile.ParseData(b.data)
}

// writeStacks writes the stack of each goroutine. It omits the arguments of functions, which could
// be parts of keys or secrets. Package pprof would use a buffer of up to 64 MiB.
func writeStacks(out io.Writer) error {
	if runtime.NumGoroutine() > maxStacks {
		return apierror.New("too_large",
			"listing more than %d goroutines would pause the node for too long; use debug=1", maxStacks)
	}
	stacks := make([]byte, maxProfile)
	n := runtime.Stack(stacks, true)
	if n == len(stacks) {
		return apierror.TooLarge("profile", maxProfile)
	}
	for line := range bytes.Lines(stacks[:n]) {
		arguments := bytes.LastIndexByte(line, '(')
		if arguments >= 0 && bytes.HasSuffix(line, []byte(")\n")) {
			line = slices.Concat(line[:arguments], []byte("(...)\n"))
		}
		if _, err := out.Write(line); err != nil {
			return err
		}
	}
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
