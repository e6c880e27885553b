package ui

import (
	"cmp"
	"net/http"
	"net/url"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxLocks bounds the locks that the page shows for one session.
const maxLocks = 20

type session struct {
	*record.Session
	Left  string
	Locks []lock
	More  bool
}

// Deletes reports whether the end of the session deletes its keys.
func (s *session) Deletes() bool { return s.Behavior == uint32(command.SessionCreate_DELETE) }

type lock struct {
	Key   string
	Token uint64
	Since time.Time
}

func sessionsPage(c *call) error {
	d := data{"Writes": c.Allows(api.On(acl.Sessions, acl.Write))}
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
	all = paginate(c, all, d)
	for _, s := range all {
		err = cmp.Or(err, s.readLocks(v))
	}
	d["Sessions"] = all
	return err
}

func (s *session) readLocks(v api.View) error {
	return v.Held(s.Id, func(key []byte) error {
		if s.More = len(s.Locks) == maxLocks; s.More {
			return mvcc.ErrStop
		}
		kv, err := v.KV(key)
		if err == nil {
			s.Locks = append(s.Locks, lock{string(key), kv.LockIndex, v.AppliedAt(kv.LockIndex)})
		}
		return err
	})
}

func endSession(c *call) error {
	return c.done(c.write(http.MethodDelete, "/sessions/"+url.PathEscape(c.get("id")), nil), "/ui/sessions", "The session has ended.")
}
