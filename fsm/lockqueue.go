package fsm

import (
	"context"
	"errors"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// LockState is the state of a key for a session that wants to acquire it.
type LockState struct {
	// Index is the version that was read.
	Index uint64
	// KV is nil if the key does not exist.
	KV *record.KV

	session string
	owner   string // of the session
	// ticket is the index at which the session was created, or last acquired or released a key;
	// 0 if the session has ended.
	ticket uint64
	delay  time.Duration // the rest of the lock delay
}

// ReadLock reads the state of a key for a session. now is the cluster time.
func ReadLock(v *mvcc.View, key []byte, session string, now int64) (s LockState, err error) {
	s = LockState{Index: v.Index(), session: session}
	s.KV, err = v.KV(key)
	if err != nil && !errors.Is(err, mvcc.ErrKeyNotFound) {
		return s, err
	}
	var ses record.Session
	found, err := keys.Read(v, keys.SessionKey(session), &ses)
	if found && err == nil && !ses.Ending {
		s.owner = ses.Owner
		s.ticket, err = v.VersionOf(keys.SessionKey(session))
	}
	if err != nil {
		return s, err
	}
	reset, err := v.LastReset()
	if err != nil {
		return s, err
	}
	// Only a lock from before the last restore can have both a holder and a delay; see kvAcquire.
	if s.KV.GetSession() != "" && s.KV.LockIndex > reset.Index {
		return s, nil
	}
	until, err := delayedUntil(v, key, session, reset)
	s.delay = time.Duration(max(until, now) - now)
	return s, err
}

// Taken reports whether another session holds the key, or a lock delay runs.
func (s LockState) Taken() bool { return s.heldByOther() || s.delay > 0 }

func (s LockState) heldByOther() bool { return s.KV.GetSession() != "" && s.KV.Session != s.session }

// Forbids reports whether the session belongs to another owner than who.
func (s LockState) Forbids(who *acl.Identity) bool { return !who.MayUseSessionOf(s.owner) }

// Refusal returns the result that kvAcquire has in this state for an operation of who without a
// cas, if the session has ended or is forbidden, or the key is taken. Otherwise it returns nil.
func (s LockState) Refusal(who *acl.Identity) *command.Result {
	res := &command.Result{Index: s.Index, Succeeded: true, ModifyIndex: s.KV.GetModifyIndex(), Exists: s.KV != nil}
	switch {
	case s.ticket == 0:
		res.Code = command.Result_SESSION_NOT_FOUND
	case s.Forbids(who):
		res.Code = command.Result_NOT_OWNER
	case s.heldByOther():
		res.Code, res.Session = command.Result_LOCK_HELD, s.KV.Session
	case s.delay > 0:
		res.Code, res.Wait = command.Result_LOCK_DELAY, int64(s.delay)
	default:
		return nil
	}
	return res
}

// turnTime is how long a free key is kept for the contender whose turn it is.
const turnTime = time.Second

// delayPoll is how often the queue reads a running lock delay. An operator may end the delay, which
// changes no key and so wakes no watcher.
const delayPoll = time.Second

// LockQueue orders the sessions that wait for keys, so that one at a time tries to acquire a free
// key. The leader's queue serves the cluster. It only decides who tries next: the log decides who
// holds a key, so the queue may be lost at any time. It is safe for concurrent use.
type LockQueue struct {
	fsm *FSM
	now func() int64

	mu    sync.Mutex
	lists map[string]*waitList
}

// waitList has the contenders for one key, ordered by ticket. It exists, and has a goroutine, while
// it is not empty.
type waitList struct {
	key        []byte
	contenders []*contender
	stop       context.CancelFunc
}

type contender struct {
	session string
	ticket  uint64
	turn    chan error // gets one value
}

// NewLockQueue returns an empty queue. now returns the cluster time.
func NewLockQueue(f *FSM, now func() int64) *LockQueue {
	return &LockQueue{fsm: f, now: now, lists: make(map[string]*waitList)}
}

// Await returns nil when the session should try to acquire the key: the key is free and the session
// is the first in the queue, or the session holds the key or has ended. The order depends only on
// the replicated state, so a session has the same place in each call and on each leader.
func (q *LockQueue) Await(ctx context.Context, key []byte, session string) error {
	s, err := q.read(key, session)
	if err != nil || s.needsNoTurn() {
		return err
	}
	c := &contender{session: session, ticket: s.ticket, turn: make(chan error, 1)}
	list := q.enter(key, c)
	// An earlier request of the session may have acquired the key before c was in the list.
	s, err = q.read(key, session)
	if err == nil && !s.needsNoTurn() {
		select {
		case err := <-c.turn:
			return err
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	q.remove(list, nil, func(o *contender) bool { return o == c })
	return err
}

func (s LockState) needsNoTurn() bool {
	sessionEnded := s.ticket == 0
	holdsKey := s.KV.GetSession() == s.session && s.delay == 0
	return sessionEnded || holdsKey
}

// Waiting returns the number of contenders for a key.
func (q *LockQueue) Waiting(key []byte) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if list := q.lists[string(key)]; list != nil {
		return len(list.contenders)
	}
	return 0
}

func (q *LockQueue) read(key []byte, session string) (LockState, error) {
	v, err := q.fsm.db.View()
	if err != nil {
		return LockState{}, err
	}
	defer v.Close()
	return ReadLock(v, key, session, q.now())
}

func (q *LockQueue) enter(key []byte, c *contender) *waitList {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.lists[string(key)]
	if list == nil {
		ctx, stop := context.WithCancel(context.Background())
		list = &waitList{key: slices.Clone(key), stop: stop}
		q.lists[string(key)] = list
		go q.serve(ctx, list)
	}
	at := sort.Search(len(list.contenders), func(i int) bool { return list.contenders[i].ticket > c.ticket })
	list.contenders = slices.Insert(list.contenders, at, c)
	return list
}

// remove takes the matching contenders out of a list, and ends their wait with err.
func (q *LockQueue) remove(list *waitList, err error, match func(*contender) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	list.contenders = slices.DeleteFunc(list.contenders, func(c *contender) bool {
		matches := match(c)
		if matches {
			c.wake(err)
		}
		return matches
	})
	if len(list.contenders) == 0 && q.lists[string(list.key)] == list {
		delete(q.lists, string(list.key))
		list.stop()
	}
}

func (c *contender) wake(err error) {
	select {
	case c.turn <- err:
	default:
	}
}

func (q *LockQueue) first(list *waitList) *contender {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(list.contenders) == 0 {
		return nil
	}
	return list.contenders[0]
}

// serve runs until the list is empty. It is the only watcher of the key.
func (q *LockQueue) serve(ctx context.Context, list *waitList) {
	for c := q.first(list); c != nil; c = q.first(list) {
		if err := q.advance(ctx, list, c); err != nil {
			q.remove(list, err, func(*contender) bool { return true })
		}
	}
}

// advance gives the first contender its turn, or waits for a change that may allow that.
func (q *LockQueue) advance(ctx context.Context, list *waitList, first *contender) error {
	s, err := q.read(list.key, first.session)
	switch holder := s.KV.GetSession(); {
	case err != nil:
		return err
	case s.ticket == 0:
	case s.delay > 0:
		return q.waitChange(ctx, list.key, s.Index, min(s.delay, delayPoll))
	case holder != "":
		q.remove(list, nil, func(c *contender) bool { return c.session == holder })
		return q.waitChange(ctx, list.key, s.Index, time.Hour)
	default:
		// The contender stays in the list during its turn, so that later ones wait for it.
		first.wake(nil)
		err = q.waitChange(ctx, list.key, s.Index, turnTime)
	}
	q.remove(list, nil, func(c *contender) bool { return c == first })
	return err
}

// waitChange returns when a key has changed after an index, after limit, or when ctx ends.
func (q *LockQueue) waitChange(ctx context.Context, key []byte, after uint64, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := q.fsm.WaitChange(ctx, after, Filter{Key: key})
	if ctx.Err() != nil {
		return nil // the caller reads again
	}
	return err
}
