//go:build e2e

package fault

import (
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// The busy key is in the folder of the quiet keys.
const pastFolder, busyKey = "app/", "app/status"

// past writes quiet and busy changes to a node, and compares its history with them.
type past struct {
	t       *testing.T
	node    *harness.Node
	api     *client.Client
	changes []pastChange
}

type pastChange struct {
	index uint64
	key   string
	// sum is the checksum of the new value; 0 = the key was deleted.
	sum uint32
}

func newPast(t *testing.T, n *harness.Node) *past {
	t.Helper()
	api, err := client.New(client.Config{Addresses: []string{n.Addr}})
	must(t, err)
	t.Cleanup(api.CloseIdleConnections)
	return &past{t: t, node: n, api: api}
}

// write sets a key, or deletes it if value is nil.
func (p *past) write(key string, value []byte) {
	p.t.Helper()
	op := client.OpSet(key, value)
	if value == nil {
		op = client.OpDelete(key)
	}
	var options []client.WriteOption
	if key != busyKey { // without reasons, so many changes within seconds would be noise
		options = append(options, client.Message(fmt.Sprint("reason ", len(p.changes))))
	}
	result, err := p.api.Txn().Then(op).Commit(testkit.Context(p.t), options...)
	must(p.t, err)
	p.changes = append(p.changes, pastChange{result.Index, key, crc32.ChecksumIEEE(value)})
}

// writeQuiet creates two keys, updates one and deletes the other.
func (p *past) writeQuiet() {
	p.t.Helper()
	updated := fmt.Sprint(pastFolder, "updated-", len(p.changes))
	deleted := fmt.Sprint(pastFolder, "deleted-", len(p.changes))
	p.write(updated, []byte("old "+updated))
	p.write(deleted, []byte("old "+deleted))
	p.write(updated, []byte("new "+updated))
	p.write(deleted, nil)
}

// writeMixed adds about this many MiB to the history, with quiet changes in each segment. The first
// change is one of the busy key, so an earlier write of it with an unknown outcome does not matter.
func (p *past) writeMixed(mebibytes int) {
	p.t.Helper()
	for i := range 4 * mebibytes {
		p.write(busyKey, randomValue())
		if i%12 == 0 {
			p.writeQuiet()
		}
	}
}

// leaveOnlyFiles removes the past from the node's tables and memory.
func (p *past) leaveOnlyFiles() {
	p.t.Helper()
	awaitWrites(p.t, p.node)
	must(p.t, post(p.t, p.node, "/admin/compact"))
	p.api.CloseIdleConnections()
	p.node.Restart()
	p.node.WaitReady(testkit.Timeout)
}

// checkReads reads the changed key, the busy key and their folder at the index of each change. Each
// read must be right or refused. It returns the number of refused lists.
func (p *past) checkReads() (refused int) {
	p.t.Helper()
	state := map[string]uint32{}
	for _, c := range p.changes {
		state[c.key] = c.sum
		if c.sum == 0 {
			delete(state, c.key)
		}
		for _, key := range slices.Compact([]string{c.key, busyKey}) {
			sum, err := p.read(key, client.At(c.index))
			if !client.IsCompacted(err) {
				must(p.t, err)
				require.Equal(p.t, state[key], sum, "%s at index %d", key, c.index)
			}
		}
		page, err := p.api.ListEntries(testkit.Context(p.t), client.ListOptions{Prefix: pastFolder}, client.At(c.index))
		if client.IsCompacted(err) {
			refused++
			continue
		}
		must(p.t, err)
		listed := map[string]uint32{}
		for _, e := range page.Entries {
			listed[e.Key] = crc32.ChecksumIEEE(e.Value)
		}
		require.Equal(p.t, state, listed, "the list at index %d", c.index)
	}
	return refused
}

// read returns the checksum of a value, or 0 if the key does not exist.
func (p *past) read(key string, options ...client.ReadOption) (uint32, error) {
	entry, err := p.api.Get(testkit.Context(p.t), key, options...)
	if client.IsNotFound(err) {
		return 0, nil
	}
	return crc32.ChecksumIEEE(entry.Value), err
}

func (p *past) undo(index uint64) error {
	_, err := p.api.Changes().Undo(testkit.Context(p.t), client.UndoOptions{Index: index})
	return err
}

// undoQuiet undoes the quiet changes, the newest first, and checks each result. It returns the
// indexes whose undo is refused.
func (p *past) undoQuiet() (refused []uint64) {
	p.t.Helper()
	for i, c := range slices.Backward(p.changes) {
		if c.key == busyKey {
			continue
		}
		err := p.undo(c.index)
		if client.IsCompacted(err) {
			refused = append(refused, c.index)
			continue
		}
		must(p.t, err)
		var want uint32
		for _, earlier := range p.changes[:i] {
			if earlier.key == c.key {
				want = earlier.sum
			}
		}
		got, err := p.read(c.key)
		must(p.t, err)
		require.Equal(p.t, want, got, "%s after the undo of index %d", c.key, c.index)
	}
	return refused
}
