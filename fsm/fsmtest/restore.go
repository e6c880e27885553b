package fsmtest

import (
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
)

// Backup is the data of a model at one index.
type Backup struct {
	keys        map[string]KV
	registry    Registry
	results     map[string]storedResult
	resultQueue resultQueue
	unheld      map[string]uint64
}

// Backup returns the newest state. Later entries do not change it.
func (m *Model) Backup() *Backup {
	live := &Backup{m.Keys(), m.Registry, m.results, m.resultQueue, m.unheld}
	return live.clone()
}

func (b *Backup) clone() *Backup {
	r := b.registry
	return &Backup{
		keys: b.keys, // an entry replaces the map, and never changes it
		registry: Registry{
			Now: r.Now, Leases: maps.Clone(r.Leases), Events: slices.Clone(r.Events),
			Services: cloneRecords(r.Services), Checks: cloneRecords(r.Checks),
			Sessions: cloneRecords(r.Sessions), Nodes: cloneRecords(r.Nodes),
		},
		results:     maps.Clone(b.results),
		resultQueue: resultQueue{slices.Clone(b.resultQueue.keys), b.resultQueue.due},
		unheld:      maps.Clone(b.unheld),
	}
}

func cloneRecords[M proto.Message](records map[string]M) map[string]M {
	clones := make(map[string]M, len(records))
	for name, record := range records {
		clones[name] = proto.CloneOf(record)
	}
	return clones
}

// Restore replaces the data by that of a backup, as the COMMIT of a restore with this stamp does.
// The restored state has the given index. The backup must be an earlier state of this model.
func (m *Model) Restore(backup *Backup, index uint64, stamp int64) {
	b := backup.clone()
	now := max(m.Registry.Now, stamp)
	b.shiftTo(now)
	for key, kv := range b.keys {
		if kv.Deadline != 0 {
			kv.Deadline = max(kv.Deadline, m.Keys()[key].Deadline)
			b.keys[key] = kv
		}
	}
	for subject, l := range b.registry.Leases {
		l.Deadline = max(l.Deadline, m.Registry.Leases[subject].Deadline)
		b.registry.Leases[subject] = l
	}
	delays := m.delaysAfterRestore(b, now)
	m.Index, m.restored = index, index
	clear(m.DroppedPrefixes)
	m.States = append(m.States, b.keys)
	m.Registry, m.results, m.resultQueue, m.unheld = b.registry, b.results, b.resultQueue, b.unheld
	for subject, delay := range delays {
		if delay > 0 {
			m.delayUntil(subject, max(m.Registry.Now+delay, m.Registry.Leases[subject].Deadline), "")
		}
	}
	m.end()
}

// shiftTo moves the time of the backup to now, and all deadlines with it.
func (b *Backup) shiftTo(now int64) {
	offset := now - b.registry.Now
	b.registry.Now = now
	b.keys = maps.Clone(b.keys)
	for key, kv := range b.keys {
		if kv.Deadline != 0 {
			kv.Deadline += offset
			b.keys[key] = kv
		}
	}
	for subject, l := range b.registry.Leases {
		l.Deadline, l.Indexed = l.Deadline+offset, l.Indexed+offset
		b.registry.Leases[subject] = l
	}
	for key, result := range b.results {
		result.deadline += offset
		b.results[key] = result
	}
	if b.resultQueue.due != 0 {
		b.resultQueue.due += offset
	}
}

// delaysAfterRestore returns the lock delays in nanoseconds, by subject, that protect the present
// holders from a restore: delays that are running, and those of locks that the backup lacks.
func (m *Model) delaysAfterRestore(b *Backup, now int64) map[string]int64 {
	delays := map[string]int64{}
	for subject, l := range m.Registry.Leases {
		if strings.HasPrefix(subject, "sys:delay:") {
			delays[subject] = l.Deadline - now
		}
	}
	for key, kv := range m.Keys() {
		saved := b.keys[key]
		expiresSooner := saved.Deadline != 0 && (kv.Deadline == 0 || saved.Deadline < kv.Deadline)
		isKept := saved.Session == kv.Session && saved.Lock == kv.Lock && !expiresSooner
		if kv.Session != "" && !isKept {
			subject := "sys:delay:" + key
			delays[subject] = max(delays[subject], m.Registry.Sessions[kv.Session].LockDelay)
		}
	}
	return delays
}

// Members returns the members in a configuration entry of Raft, and whether each has a vote.
func Members(entry []byte) map[string]bool {
	members := map[string]bool{}
	for _, s := range raft.DecodeConfiguration(entry).Servers {
		members[string(s.ID)] = s.Suffrage == raft.Voter
	}
	return members
}
