package ui

import (
	"cmp"
	"time"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/registry"
)

// maxLocks bounds the locks that the page shows for one session.
const maxLocks = 20

type session struct {
	*record.Session
	Left, NodeName string
	Locks          []lock
	More, MayEnd   bool
}

// Deletes reports whether the end of the session deletes its keys.
func (s *session) Deletes() bool { return registry.DeletesKeys(s.Session) }

type lock struct {
	Key   string
	Token uint64
	Since time.Time
}

func sessionsPage(c *call) error {
	d := data{}
	if err := readSessions(c, d); err != nil {
		return err
	}
	return c.page("sessions", "Sessions and locks", d)
}

func readSessions(c *call, d data) error {
	v, err := c.view()
	if err != nil {
		return err
	}
	defer v.Close()
	var all []*session
	err = v.Sessions(func(s *record.Session, deadline int64) error {
		all = append(all, &session{Session: s, Left: c.left(deadline)})
		return nil
	})
	all = c.paginateSlice(all, d)
	for _, s := range all {
		s.NodeName = c.nodeName(s.Node)
		s.MayEnd = registry.MayEndSession(c.Caller(), s.Session, s.NodeName)
		err = cmp.Or(err, s.readLocks(v))
	}
	d["Sessions"] = all
	return err
}

func (s *session) readLocks(v service.View) error {
	return v.Held(s.Id, func(key []byte) error {
		s.More = len(s.Locks) == maxLocks
		if s.More {
			return kv.ErrStop
		}
		rec, err := v.KV(key)
		if err == nil {
			s.Locks = append(s.Locks, lock{string(key), rec.LockIndex, acquired(v, rec)})
		}
		return err
	})
}

// acquired returns when a lock was acquired. That is zero if the key was written since, and the
// acquisition is older than the history.
func acquired(v service.View, rec *record.KV) time.Time {
	if rec.ModifyIndex == rec.LockIndex {
		return record.WallTime(rec.Time)
	}
	annotation, _ := v.Annotation(rec.LockIndex) // the page is useful without the time
	return record.WallTime(annotation.GetTime())
}

func endSession(c *call) error {
	_, err := c.ui.svc.Sessions.Destroy(c.Context(), c.writer(), c.get("id"))
	return c.done(err, "sessions", "The session has ended.")
}
