package fsmtest

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// answer is the stored answer to an idempotency key.
type answer struct {
	request []byte
	result  *command.Result
	client  string
	size    uint64
	// deadline is when it may be removed.
	deadline int64
}

// answers is the queue of stored answers: their keys, the oldest first, and when the next tick checks
// them; 0 = never.
type answers struct {
	keys []string
	due  int64
}

func (m *Model) remember(c Command, request []byte, res *command.Result) {
	a := answer{request: request, result: proto.CloneOf(res)}
	for _, r := range a.result.Results {
		a.result.WithoutValues = a.result.WithoutValues || len(r.Value) > 0
		r.Value = nil
	}
	a.client, a.deadline = c.Client, m.after(int64(command.AnswerTime))
	a.size = uint64(2*len(c.Key) + len(c.Client) + proto.Size(a.result) + command.AnswerOverhead)
	if m.answers.due == 0 {
		m.answers.due = a.deadline
	}
	m.answered[c.Key] = a
	m.answers.keys = append(m.answers.keys, c.Key)
}

// forgetAnswers removes the answers that are due.
func (m *Model) forgetAnswers(now int64) {
	if m.answers.due == 0 || m.answers.due > now {
		return
	}
	m.answers.due = 0
	for len(m.answers.keys) > 0 {
		oldest := m.answered[m.answers.keys[0]]
		if oldest.deadline > now {
			m.answers.due = max(oldest.deadline, now+int64(time.Second))
			return
		}
		delete(m.answered, m.answers.keys[0])
		m.answers.keys = m.answers.keys[1:]
	}
}

func (m *Model) markBackup(mark *command.BackupMark) {
	b := &m.backups
	if mark.Index >= m.Index {
		return
	}
	if !mark.Done {
		b.Begun = max(b.Begun, mark.Index)
		return
	}
	if b.Begun <= mark.Index {
		b.Begun = 0
	}
	if mark.Index <= b.Full {
		return
	}
	if mark.Since == 0 {
		b.Full, b.Increment = mark.Index, 0
	} else {
		b.Increment = max(b.Increment, mark.Index)
	}
}

func (m *Model) dumpAnswers() (lines []string) {
	if b := &m.backups; b.Full+b.Increment+b.Begun > 0 {
		lines = append(lines, dumpMessage("sys:backups", b))
	}
	if m.answers.due != 0 {
		lines = append(lines, dumpDue(m.answers.due, "sys:idem-window"))
	}
	shares := map[string]uint64{}
	for _, a := range m.answered {
		shares[a.client] += a.size
	}
	for client, size := range shares {
		lines = append(lines, dumpMessage("sys:idem-share:"+client, &record.IdempotencyShare{Bytes: size}))
	}
	return lines
}
