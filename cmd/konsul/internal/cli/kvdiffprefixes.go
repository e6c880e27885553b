package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// prefixDiff is one run of `konsul kv diff` with two prefixes. It merges two lists, so it keeps
// only one page of each in memory.
type prefixDiff struct {
	a, b           diffSide
	keysOnly, json bool
	index          uint64 // of the state that it reads
	kinds          map[string]int
}

// diffSide reads the keys of one prefix.
type diffSide struct {
	prefix string
	next   func() (client.Entry, error, bool)
	entry  *client.Entry // nil at the end
}

// withSlash adds a missing slash to a prefix, so that "prod" does not select "products/".
func withSlash(prefix string) string {
	if prefix == "" {
		return ""
	}
	return strings.TrimSuffix(prefix, "/") + "/"
}

func (f *kvFlags) diffPrefixes(cmd *cobra.Command, a, b string, keysOnly bool, read readFlags) error {
	p := prefixDiff{keysOnly: keysOnly, json: f.json, kinds: map[string]int{}}
	p.a.prefix, p.b.prefix = withSlash(a), withSlash(b)
	if p.a.prefix == p.b.prefix {
		return usage(cmd, "the two prefixes are the same; to compare two states of one prefix, use --from")
	}
	return f.stream(cmd, "kv diff", func(c *client.Client) error { return p.execute(cmd, c, read) })
}

func (p *prefixDiff) execute(cmd *cobra.Command, c *client.Client, read readFlags) error {
	// This request only selects the state for both lists.
	first, err := c.ListKeys(cmd.Context(), client.ListOptions{Prefix: p.a.prefix, PageSize: 1}, read.options()...)
	if err != nil {
		return err
	}
	p.index = first.Meta.Index
	read.at = client.Point{Index: p.index}
	options := append(read.options(), client.InCluster(first.Meta.Cluster))
	for _, side := range []*diffSide{&p.a, &p.b} {
		o := client.ListOptions{Prefix: side.prefix, PageSize: listValuesPage}
		next, stop := iter.Pull2(c.List(cmd.Context(), o, options...))
		defer stop()
		side.next = next
	}
	out := bufio.NewWriterSize(cmd.OutOrStdout(), outputBuffer)
	if err := cmp.Or(p.merge(out), out.Flush()); err != nil {
		return err
	}
	unpaired := p.kinds[wire.KeyCreated] + p.kinds[wire.KeyDeleted]
	if unpaired > 0 && first.Meta.Permissions != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "konsul: hint: a key that the token may not read counts as missing")
	}
	count := unpaired + p.kinds[wire.KeyUpdated]
	if !p.json {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s between %s (-) and %s (+) at index %d\n",
			plural(count, "key differs", "keys differ"), &p.a, &p.b, p.index)
		if count > 0 {
			p.hintCopy(cmd)
		}
	} else if count == 0 {
		return p.printPage(cmd.OutOrStdout(), []client.Difference{})
	}
	return nil
}

// hintCopy names the command that applies the differences, if there is one.
func (p *prefixDiff) hintCopy(cmd *cobra.Command) {
	a, b := p.a.prefix, p.b.prefix
	if strings.HasPrefix(a, b) || strings.HasPrefix(b, a) {
		return
	}
	flags := "--prune" + connectionFlags(cmd)
	if a[0] == '-' || b[0] == '-' {
		flags += " --"
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "to make %s equal to %s: konsul kv copy %s %s %s\n",
		&p.b, &p.a, flags, wire.ShellQuote(a), wire.ShellQuote(b))
}

// merge prints the keys that differ, in the order of their names.
func (p *prefixDiff) merge(w io.Writer) error {
	a, b := &p.a, &p.b
	err := cmp.Or(a.advance(b), b.advance(a))
	if err == nil && a.entry == nil && b.entry == nil {
		// "0 keys differ" would mislead a user who has named two keys.
		return fmt.Errorf("no key starts with %s or %s; "+
			"`konsul kv list` shows the keys, and --from and --to compare two indexes", a, b)
	}
	for err == nil && (a.entry != nil || b.entry != nil) {
		var d client.Difference
		switch {
		case a.precedes(b):
			d = client.Difference{Key: a.name(), Kind: wire.KeyDeleted, Before: a.entry}
			err = a.advance(b)
		case b.precedes(a):
			d = client.Difference{Key: b.name(), Kind: wire.KeyCreated, After: b.entry}
			err = b.advance(a)
		default:
			d = client.Difference{Key: a.name(), Kind: wire.KeyUpdated, Before: a.entry, After: b.entry}
			err = cmp.Or(a.advance(b), b.advance(a))
		}
		if err == nil && !sameContent(d.Before, d.After) {
			err = p.print(w, d)
		}
	}
	return err
}

func sameContent(a, b *client.Entry) bool {
	return a != nil && b != nil && bytes.Equal(a.Value, b.Value) && a.Flags == b.Flags &&
		(a.ExpiresIn == 0) == (b.ExpiresIn == 0)
}

func (p *prefixDiff) print(w io.Writer, d client.Difference) error {
	p.kinds[d.Kind]++
	if p.keysOnly {
		d.Before, d.After = nil, nil
	}
	if p.json {
		return p.printPage(w, []client.Difference{d})
	}
	title := "differs"
	switch d.Kind {
	case wire.KeyDeleted:
		title = "only in " + p.a.String()
	case wire.KeyCreated:
		title = "only in " + p.b.String()
	}
	_, err := fmt.Fprintf(w, "%s: %s\n%s", title, readableOrQuotes(d.Key), entryDiff(d.Before, d.After))
	return err
}

func (p *prefixDiff) printPage(w io.Writer, all []client.Difference) error {
	return printJSON(w, client.DiffPage{From: p.index, To: p.index, Differences: all})
}

// advance reads the next entry. A key that has both prefixes belongs only to the longer one.
func (s *diffSide) advance(other *diffSide) error {
	s.entry = nil
	for {
		entry, err, more := s.next()
		if err != nil || !more {
			return err
		}
		if len(other.prefix) < len(s.prefix) || !strings.HasPrefix(entry.Key, other.prefix) {
			s.entry = &entry
			return nil
		}
	}
}

// name returns the key of the entry without the prefix.
func (s *diffSide) name() string { return strings.TrimPrefix(s.entry.Key, s.prefix) }

func (s *diffSide) precedes(other *diffSide) bool {
	return s.entry != nil && (other.entry == nil || s.name() < other.name())
}

// String returns the prefix for a message.
func (s *diffSide) String() string { return readableOrQuotes(s.prefix) }

func readableOrQuotes(name string) string { return cmp.Or(readable([]byte(name)), `""`) }
