package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

// readFlags are the flags --stale and --at, which select the state that a command reads.
type readFlags struct {
	stale bool
	at    client.Point
	meta  client.Meta // of the last response
}

// options returns the options of the command's next read. After the first response they have its
// index instead of --at, because an age would select another state each time.
func (f *readFlags) options() []client.ReadOption {
	at := f.at
	if at.IsTime() && f.meta.Index != 0 {
		at = client.Point{Index: f.meta.Index}
	}
	options := []client.ReadOption{client.AsOf(at), client.WithMeta(&f.meta)}
	if f.stale {
		options = append(options, client.Stale())
	}
	return options
}

// report prints the index that a time in --at has selected. Call it after the read.
func (f *readFlags) report(cmd *cobra.Command) { reportSelected(cmd, f.at, f.meta.Index) }

// reportSelected prints to standard error which index a time has selected. It prints nothing if p
// is no time, or if index is 0, as after a failed request.
func reportSelected(cmd *cobra.Command, p client.Point, index uint64) {
	if !p.IsTime() || index == 0 {
		return
	}
	when := p.String()
	if p.Ago != 0 {
		when += " ago"
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "the state of %s has index %d\n", when, index)
}

// registerStale adds the flag --stale.
func registerStale(cmd *cobra.Command, stale *bool) {
	cmd.Flags().BoolVar(stale, "stale", false, "read without the leader; the data may be outdated")
}
