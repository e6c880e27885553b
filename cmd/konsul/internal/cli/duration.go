package cli

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client/wire"
)

// DurationVar defines a flag that wire.ParseDuration reads. pflag's own durations have no days.
func DurationVar(flags *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	flags.Var((*durationFlag)(p), name, usage)
}

type durationFlag time.Duration

// Set implements pflag.Value.
func (f *durationFlag) Set(text string) error { return (*wire.Duration)(f).UnmarshalText([]byte(text)) }

// Type implements pflag.Value.
func (*durationFlag) Type() string { return "duration" }

// String implements pflag.Value. The help leaves out a default of "0", but would show "0s".
func (f *durationFlag) String() string {
	if *f == 0 {
		return "0"
	}
	return time.Duration(*f).String()
}
