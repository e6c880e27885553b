package persistence

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// services is the registry of an engine without a cluster. It has the same records as the state
// machine's, but its own time, which continues from the stored time while the process runs. So
// nothing expires early, whatever the wall clock does, and time stands still while the engine is
// closed. Reads hide expired services at once; the next write to a service, or the next tidyEvery,
// removes them.
type services struct {
	base    int64 // the stored time at opened
	opened  time.Time
	elapsed func(since time.Time) time.Duration

	stop    chan struct{}
	stopped sync.Once
	tidying bool // the goroutine runs; guarded by the engine's mu
	wg      sync.WaitGroup
}

const (
	// tidyEvery is how often expired services are removed, and the time is stored.
	tidyEvery = 5 * time.Second
	// maxTidied bounds the services that one write removes.
	maxTidied = 1024
)

// startServices continues from the time that the engine has stored.
func (s *standalone) startServices() {
	s.opened = time.Now()
	s.elapsed = time.Since
	s.stop = make(chan struct{})
	v, err := s.db.View()
	if err != nil {
		return
	}
	defer v.Close()
	now, err := v.Time()
	swept, serr := v.Swept(keys.DueLeases)
	if err := errors.Join(err, serr); err != nil {
		s.log.Error("cannot read the time of services", "error", err)
		return
	}
	s.base = now
	found, resume, err := v.NextDue(keys.DueLeases, keys.DueLeases.From(swept), maxTidied)
	mayHaveDeadlines := found != nil || resume != nil
	if err == nil && mayHaveDeadlines {
		s.keepTidy()
	}
}

// stopServices ends the goroutine and stores the time. Another call does nothing.
func (s *standalone) stopServices() {
	s.stopped.Do(func() {
		close(s.stop)
		s.wg.Wait()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.tidying {
			s.tidy()
		}
	})
}

func (s *standalone) now() int64 { return s.base + int64(max(s.elapsed(s.opened), 0)) }

// keepTidy starts the goroutine that removes expired services; mu is held, or the engine is not in
// use yet.
func (s *standalone) keepTidy() {
	if s.tidying {
		return
	}
	s.tidying = true
	s.wg.Go(func() {
		ticker := time.NewTicker(tidyEvery)
		defer ticker.Stop()
		for {
			select {
			case <-s.stop:
				return
			case <-ticker.C:
				s.mu.Lock()
				s.tidy()
				s.mu.Unlock()
			}
		}
	})
}

// tidy only removes expired services; mu is held.
func (s *standalone) tidy() {
	if err := s.change(func(*mvcc.Tx, int64) error { return nil }); err != nil && !s.db.Closed() {
		s.log.Error("cannot remove expired services", "error", err)
	}
}

// change writes to services: it removes expired services, and then calls fn with the current time;
// mu is held.
func (s *standalone) change(fn func(tx *mvcc.Tx, now int64) error) error {
	return s.write(func(tx *mvcc.Tx) error {
		now := s.now()
		if err := expireServices(tx, now); err != nil {
			return err
		}
		if err := fn(tx, now); err != nil {
			return err
		}
		_, err := tx.ChargeRegistry() // a cluster may continue from this state
		return err
	})
}

// expireServices removes the services that are due by now and stores the time.
func expireServices(tx *mvcc.Tx, now int64) error {
	t, err := tx.Time()
	if err != nil {
		return err
	}
	due, err := tx.Due(keys.DueLeases, t.Swept+1, now, maxTidied+1)
	if err != nil {
		return err
	}
	t.Now, t.Swept = max(t.Now, now), max(t.Swept, now)
	if len(due) > maxTidied {
		t.Swept = due[maxTidied].Deadline - 1
		due = due[:maxTidied]
	}
	for _, d := range due {
		l, found, err := tx.Lease(d.Subject)
		switch {
		case err != nil:
			return err
		case !found:
			tx.DropDue(d.Deadline, d.Subject)
			continue
		case l.Deadline > now:
			if err := tx.MoveLease(d.Subject, l); err != nil {
				return err
			}
			continue
		}
		if err := tx.DropLease(d.Subject); err != nil {
			return err
		}
		if of, ok := keys.ParseSubject(d.Subject); ok && of.Service != "" {
			tx.Delete(d.Subject)
			gone := l.Deadline + int64(keys.GoneFor)
			if gone <= now {
				continue
			}
			if err := tx.SetLease(keys.GoneKey(of.Service, of.Instance), gone); err != nil {
				return err
			}
		}
	}
	return tx.SetTime(t)
}

// SetService implements Engine.
func (s *standalone) SetService(name string, data []byte, ttl time.Duration) error {
	if err := keys.CheckService(name, data, ttl); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.change(func(tx *mvcc.Tx, now int64) error { return setService(tx, now, name, data, ttl) })
	if err == nil && ttl > 0 {
		s.keepTidy()
	}
	return err
}

func setService(tx *mvcc.Tx, now int64, name string, data []byte, ttl time.Duration) error {
	if err := tx.DropLease(keys.GoneKey(name, name)); err != nil {
		return err
	}
	key := keys.ServiceKey(name, name)
	rec := &record.Service{Name: name, Id: name, Data: data, Ttl: int64(ttl), CreateIndex: tx.Index(), ModifyIndex: tx.Index()}
	var before record.Service
	found, err := keys.Read(tx, key, &before)
	if err != nil {
		return err
	}
	if found {
		rec.CreateIndex = before.CreateIndex
	}
	if ttl > 0 {
		err = tx.SetLease(key, now+int64(ttl))
	} else {
		err = tx.DropLease(key)
	}
	if err != nil {
		return err
	}
	value, err := keys.EncodeRecord(rec)
	if err != nil {
		return err
	}
	tx.Set(key, value)
	return nil
}

// DeleteService implements Engine.
func (s *standalone) DeleteService(name string) error {
	if err := keys.CheckName(name); err != nil {
		return fmt.Errorf("service: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.change(func(tx *mvcc.Tx, _ int64) error {
		for _, prefix := range [][]byte{keys.ServiceInstances(name), keys.GoneInstances(name)} {
			err := tx.Scan(prefix, func(key, _ []byte) error {
				key = bytes.Clone(key)
				err := tx.DropLease(key)
				tx.Delete(key)
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}
