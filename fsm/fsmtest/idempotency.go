package fsmtest

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// storedResult is the idempotency result of one key.
type storedResult struct {
	request []byte
	result  *command.Result
	client  string
	size    uint64
	// deadline is when it may be removed.
	deadline int64
}

// resultQueue is the queue of idempotency results: their keys, the oldest first, and when the next
// tick checks them; 0 = never.
type resultQueue struct {
	keys []string
	due  int64
}

func (m *Model) remember(c Command, request []byte, res *command.Result) {
	a := storedResult{request: request, result: proto.CloneOf(res)}
	for _, r := range a.result.Results {
		a.result.WithoutValues = a.result.WithoutValues || len(r.Value) > 0
		r.Value = nil
	}
	a.client, a.deadline = c.Client, m.after(int64(command.IdempotencyTTL))
	a.size = uint64(2*len(c.Key) + len(c.Client) + proto.Size(a.result) + command.IdempotencyOverhead)
	if m.resultQueue.due == 0 {
		m.resultQueue.due = a.deadline
	}
	m.results[c.Key] = a
	m.resultQueue.keys = append(m.resultQueue.keys, c.Key)
}

// forgetResults removes the results that are due.
func (m *Model) forgetResults(now int64) {
	if m.resultQueue.due == 0 || m.resultQueue.due > now {
		return
	}
	m.resultQueue.due = 0
	for len(m.resultQueue.keys) > 0 {
		oldest := m.results[m.resultQueue.keys[0]]
		if oldest.deadline > now {
			m.resultQueue.due = max(oldest.deadline, now+int64(time.Second))
			return
		}
		delete(m.results, m.resultQueue.keys[0])
		m.resultQueue.keys = m.resultQueue.keys[1:]
	}
}

func (m *Model) markBackup(marker *command.BackupMarker) {
	b := &m.backups
	if marker.Full >= m.Index {
		return
	}
	if marker.Full == 0 {
		b.Marker = (b.Marker>>32+1)<<32 + uint64(marker.Random)
		if marker.Timeline != 0 {
			b.Timeline = marker.Timeline
		}
	}
	b.Full = max(b.Full, marker.Full)
}

func (m *Model) dumpResults() (lines []string) {
	if b := &m.backups; b.Full+b.Marker > 0 {
		lines = append(lines, dumpMessage("sys:backups", b))
	}
	if m.resultQueue.due != 0 {
		lines = append(lines, dumpDue(m.resultQueue.due, "sys:idem-window"))
	}
	shares := map[string]uint64{}
	for _, a := range m.results {
		shares[a.client] += a.size
	}
	for client, size := range shares {
		lines = append(lines, dumpMessage("sys:idem-share:"+client, &record.IdempotencyShare{Bytes: size}))
	}
	return lines
}
