package client_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func mustLock(t *testing.T, f *fakeLock, o client.LockOptions) *client.Lock {
	t.Helper()
	lock, err := newClient(t, client.Config{Addresses: []string{f.URL}}).Lock(testkit.Context(t), "k", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lock.Unlock(testkit.Context(t)) })
	return lock
}

func waitLost(t *testing.T, lock *client.Lock, why string) {
	t.Helper()
	select {
	case <-lock.Lost():
	case <-testkit.Context(t).Done():
		t.Fatal("the lock is not lost")
	}
	if err := lock.Err(); lock.Held() || !errors.Is(err, client.ErrLockLost) || !strings.Contains(err.Error(), why) {
		t.Errorf("held %v: %v, want %q", lock.Held(), err, why)
	}
}

func TestLock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		lock := mustLock(t, f, client.LockOptions{Value: []byte("me"), TTL: time.Hour})
		if lock.Session != "s1" || lock.Index != 11 || !lock.Held() || lock.Err() != nil {
			t.Errorf("%+v, %v", lock, lock.Err())
		}
		work := lock.Context(t.Context())
		if err := lock.Unlock(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		<-work.Done()
		if err := lock.Err(); !errors.Is(err, context.Canceled) || errors.Is(err, client.ErrLockLost) {
			t.Errorf("after Unlock: %v", err)
		}
		if err := lock.Unlock(testkit.Context(t)); err != nil || f.count("release") != 1 || f.count("destroy") != 1 {
			t.Errorf("again: %v", err)
		}
		f.nothingLeft(t)
	})
}

// A failed Unlock can be repeated, and a lost response does not count as a lost lock.
func TestUnlockIsRepeated(t *testing.T) {
	for _, fault := range []string{"503", "drop"} {
		bubble.Run(t, fault, func(t *testing.T) {
			f := newFakeLock(t)
			var faulty atomic.Bool
			f.before = func(call string) string {
				if faulty.Load() && (call == "release" || call == "destroy") {
					return fault
				}
				return ""
			}
			c := newClient(t, client.Config{Addresses: []string{f.URL}, RetryTimeout: -1})
			lock, err := c.Lock(testkit.Context(t), "k", client.LockOptions{TTL: time.Hour})
			if err != nil {
				t.Fatal(err)
			}
			faulty.Store(true)
			short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if err := lock.Unlock(short); err == nil || errors.Is(err, client.ErrLockLost) {
				t.Errorf("Unlock: %v", err)
			}
			faulty.Store(false)
			if err := lock.Unlock(testkit.Context(t)); err != nil {
				t.Errorf("Unlock again: %v", err)
			}
			f.nothingLeft(t)
		})
	}
}

// A waiting client gets the lock when it is free, with a larger token and a single attempt.
func TestLockWaits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		first := mustLock(t, f, client.LockOptions{TTL: time.Hour})
		waiting := make(chan error, 1)
		got := make(chan *client.Lock, 1)
		go func() {
			lock, err := newClient(t, client.Config{Addresses: []string{f.URL}}).Lock(testkit.Context(t), "k",
				client.LockOptions{TTL: time.Hour, OnWait: func(err error) { waiting <- err }})
			if err != nil {
				t.Error(err)
			}
			got <- lock
		}()
		var held *client.Error
		err := <-waiting
		if !errors.Is(err, client.ErrLockHeld) || !errors.As(err, &held) || held.Session != first.Session {
			t.Errorf("waits for %v", err)
		}
		if !first.Held() {
			t.Error("two hold it")
		}
		if err := first.Unlock(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		second := <-got
		if second.Index <= first.Index || !second.Held() || f.count("acquire") != 3 {
			t.Errorf("%d after %d, %d acquisitions", second.Index, first.Index, f.count("acquire"))
		}
		if err := second.Unlock(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestLockIsTaken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		first := mustLock(t, f, client.LockOptions{TTL: time.Hour})
		c := newClient(t, client.Config{Addresses: []string{f.URL}})
		if _, err := c.Lock(testkit.Context(t), "k", client.LockOptions{NoWait: true}); !client.IsLockHeld(err) {
			t.Errorf("without waiting: %v", err)
		}
		ctx, cancel := context.WithCancel(testkit.Context(t))
		_, err := c.Lock(ctx, "k", client.LockOptions{OnWait: func(error) { cancel() }})
		if !client.IsLockHeld(err) || !errors.Is(err, context.Canceled) || strings.Contains(err.Error(), "cancel") {
			t.Errorf("after waiting: %v", err)
		}
		f.change(func() {
			if len(f.sessions) != 1 || !f.sessions[first.Session] {
				t.Errorf("sessions are left behind: %v", f.sessions)
			}
		})
	})
}

func TestLockDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		f.delay = time.Now().Add(time.Hour)
		c := newClient(t, client.Config{Addresses: []string{f.URL}})
		_, err := c.Lock(testkit.Context(t), "k", client.LockOptions{NoWait: true})
		var delayed *client.Error
		if !errors.Is(err, client.ErrLockDelay) || !errors.As(err, &delayed) || delayed.Wait != time.Hour {
			t.Errorf("without waiting: %v", err)
		}
		f.change(func() { f.delay = time.Now().Add(150 * time.Millisecond) })
		lock := mustLock(t, f, client.LockOptions{})
		if !time.Now().Equal(f.delay) || !lock.Held() {
			t.Errorf("held %v, %v after the delay", lock.Held(), time.Since(f.delay))
		}
	})
}

// Lost responses leave neither a second session nor a held lock.
func TestLockWithLostResponses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		dropped := map[string]bool{}
		f.before = func(call string) string {
			if call == "create" || call == "read" || dropped[call] {
				return ""
			}
			dropped[call] = true
			return "drop"
		}
		lock := mustLock(t, f, client.LockOptions{TTL: 900 * time.Millisecond})
		testkit.Until(t, "a renewal after the lost one", func() bool { return f.count("renew") >= 2 })
		if !lock.Held() {
			t.Error(lock.Err())
		}
		if err := lock.Unlock(testkit.Context(t)); err != nil {
			t.Error(err)
		}
		f.nothingLeft(t)
	})
}

func TestLockIsLost(t *testing.T) {
	for name, tc := range map[string]struct {
		do  func(f *fakeLock)
		why string
	}{
		"the session is destroyed": {func(f *fakeLock) { f.end(f.holder) }, "destroyed or has expired"},
		"somebody else took it": {
			func(f *fakeLock) { f.end(f.holder); f.lock = 99; f.set("other") }, "session other holds it now",
		},
		"the key is deleted":     {func(f *fakeLock) { f.exists = false; f.set("") }, "its key was deleted"},
		"taken again in between": {func(f *fakeLock) { f.lock = 99; f.set(f.holder) }, "holds it now"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			f := newFakeLock(t)
			lock := mustLock(t, f, client.LockOptions{TTL: time.Hour}) // so that no renewal detects it
			work := lock.Context(t.Context())
			f.change(func() { tc.do(f) })
			waitLost(t, lock, tc.why)
			<-work.Done()
			if err := context.Cause(work); !errors.Is(err, client.ErrLockLost) {
				t.Errorf("the work ends with %v", err)
			}
			if err := lock.Unlock(testkit.Context(t)); !errors.Is(err, client.ErrLockLost) {
				t.Errorf("Unlock: %v", err)
			}
		})
	}
}

// A renewal detects that the session has ended when reads fail.
func TestRenewalFindsTheSessionGone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		f.before = func(call string) string {
			if call == "read" {
				return "503"
			}
			return ""
		}
		lock := mustLock(t, f, client.LockOptions{TTL: 300 * time.Millisecond})
		f.change(func() { delete(f.sessions, lock.Session) })
		waitLost(t, lock, "session not found")
	})
}

// Without responses the lock ends when its TTL has passed since the last successful renewal was
// sent, and not at the timeout of a request.
func TestLockEndsByItsOwnClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const ttl = 600 * time.Millisecond
		f := newFakeLock(t)
		begin := time.Now()
		lock := mustLock(t, f, client.LockOptions{TTL: ttl})
		f.change(func() { f.silent = true })
		waitLost(t, lock, "could not be renewed in time")
		if took := time.Since(begin); took != ttl {
			t.Errorf("lost after %v", took)
		}
		f.change(func() { f.silent = false })
		if err := lock.Unlock(testkit.Context(t)); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("Unlock: %v", err)
		}
		f.nothingLeft(t)
	})
}

// As long as renewals succeed, the lock lasts longer than its TTL, even if reads fail.
func TestLockIsRenewed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		n := 0
		f.before = func(call string) string {
			n++
			if call == "read" || (call == "renew" && n%2 == 0) {
				return "503"
			}
			return ""
		}
		begin := time.Now()
		lock := mustLock(t, f, client.LockOptions{TTL: time.Second})
		testkit.Until(t, "one TTL after the other", func() bool {
			return f.count("renew") > 6 && time.Since(begin) > 1500*time.Millisecond
		})
		if !lock.Held() {
			t.Error(lock.Err())
		}
	})
}

// A session that ends while the client waits for the lock is replaced.
func TestWaitingSurvivesItsSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		first := mustLock(t, f, client.LockOptions{TTL: time.Hour})
		waiting := make(chan error, 1)
		got := make(chan *client.Lock, 1)
		go func() {
			lock, err := newClient(t, client.Config{Addresses: []string{f.URL}}).Lock(testkit.Context(t), "k",
				client.LockOptions{TTL: 900 * time.Millisecond, OnWait: func(err error) { waiting <- err }})
			if err != nil {
				t.Error(err)
			}
			got <- lock
		}()
		<-waiting
		f.change(func() { delete(f.sessions, "s2") })
		testkit.Until(t, "another session", func() bool { return f.count("create") == 3 })
		if err := first.Unlock(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		second := <-got
		if second.Session != "s3" || !second.Held() {
			t.Errorf("%+v", second)
		}
		if err := second.Unlock(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
	})
}
