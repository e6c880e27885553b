package harness

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

// VerifyPast fails the test unless the history of every running node has the acknowledged writes
// of a stopped load. It waits while a node refuses, because that may still be filling a gap.
func (c *Cluster) VerifyPast(t testing.TB, l *Ledger) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	var indexes []uint64
	for _, a := range l.acked {
		indexes = append(indexes, a.Index)
	}
	if len(indexes) == 0 {
		return
	}
	slices.Sort(indexes)
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		testkit.Eventually(t, "the history of "+n.Name, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
			defer cancel()
			if err := l.checkChanges(ctx, n, indexes[0], indexes[len(indexes)-1]); err != nil {
				return err
			}
			return l.checkStateAt(ctx, n, indexes[len(indexes)/2])
		})
	}
}

// checkChanges compares the events of the indexes first to last with the ledger.
func (l *Ledger) checkChanges(ctx context.Context, n *Node, first, last uint64) error {
	s, err := n.Watch(ctx, fmt.Sprintf("prefix=%s&from=%d", url.QueryEscape(l.Prefix+"/"), first-1), 0)
	if err != nil {
		return err
	}
	defer s.Close()
	written := map[string]Entry{}
	for index := uint64(0); index < last || len(s.complete) > 0; {
		e, err := s.Next()
		if err != nil {
			return err
		}
		if e.Type == "error" {
			return errors.New(e.Data)
		}
		if _, twice := written[e.Entry.Key]; twice {
			return testkit.Permanent(fmt.Errorf("it has two changes of %s", e.Entry.Key))
		}
		written[e.Entry.Key] = e.Entry
		index = e.ID
	}
	if bad := l.compare(n.Name, written); len(bad) > 0 {
		return testkit.Permanent(fmt.Errorf("%d contradictions, such as %s", len(bad), bad[0]))
	}
	return nil
}

// checkStateAt checks that the state at an index has exactly the acknowledged writes up to it.
func (l *Ledger) checkStateAt(ctx context.Context, n *Node, index uint64) error {
	list, err := n.List(ctx, l.Prefix+"/", fmt.Sprint("consistency=stale&at=", index))
	if err != nil {
		return err
	}
	values := map[string]string{}
	for _, e := range list {
		values[e.Key] = e.Value
	}
	for key, a := range l.acked {
		value, found := values[key]
		if found != (a.Index <= index) || (found && value != a.Value) {
			return testkit.Permanent(fmt.Errorf("%s, written at index %d, is wrong at %d; it exists: %t",
				key, a.Index, index, found))
		}
	}
	return nil
}
