package fsmtest

import (
	"slices"
	"strings"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
)

// delayDeleted starts the delays of the locks that operations delete without naming their holder.
// It has no model of the single delay for very many locks.
func (m *Model) delayDeleted(guards []*command.Compare, ops []*command.Op) {
	for key, kv := range m.Keys() {
		deletes := func(op *command.Op) bool {
			return (op.Kind == command.Op_DELETE && key == string(op.Key)) ||
				(op.Kind == command.Op_DELETE_PREFIX && strings.HasPrefix(key, string(op.Key)))
		}
		if kv.Session != "" && slices.ContainsFunc(ops, deletes) && !m.actsAs(kv.Session, guards, ops) {
			m.delayDeletedKey(key, kv.Session)
		}
	}
}

func (m *Model) actsAs(session string, guards []*command.Compare, ops []*command.Op) bool {
	byOp := slices.ContainsFunc(ops, func(op *command.Op) bool { return op.Session == session })
	byGuard := slices.ContainsFunc(guards, func(c *command.Compare) bool {
		isGuard := c.Target == command.Compare_SESSION || (c.Target == command.Compare_LOCK_INDEX && c.Number != 0)
		return isGuard && c.Operator == command.Compare_EQUAL && m.Keys()[string(c.Key)].Session == session
	})
	return (byOp || byGuard) && m.useSession(session) == command.Result_OK
}

func (m *Model) delayDeletedKey(key, holder string) {
	if m.format >= logformat.V7 && holder != "" {
		m.startDelay(key, m.Registry.Sessions[holder].LockDelay, holder)
	}
}

func (m *Model) startDelay(key string, delay int64, exempt string) {
	if delay == 0 {
		return
	}
	subject := "sys:delay:" + key
	running, found := m.Registry.Leases[subject] // a restore may have set a longer delay
	if found && running.Session != exempt {
		exempt = ""
	}
	m.delayUntil(subject, max(m.after(delay), running.Deadline), exempt)
}

func (m *Model) delayUntil(subject string, deadline int64, exempt string) {
	m.leaseUntil(subject, deadline)
	l := m.Registry.Leases[subject]
	l.Session = exempt
	m.Registry.Leases[subject] = l
}

func (m *Model) endOwnDelay(key, session string) {
	subject := "sys:delay:" + key
	if m.Registry.Leases[subject].Session == session && m.useSession(session) == command.Result_OK {
		delete(m.Registry.Leases, subject)
	}
}
