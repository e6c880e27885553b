package noise

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// store writes records as the state machine does, and remembers each verdict.
type store struct {
	*Detector
	now     time.Duration
	message string
	change  uint64 // of the annotations
	records map[string]*record.KV
	changes []judged
}

type judged struct {
	Verdict
	key string
}

func newStore() *store { return &store{Detector: Load(nil, 0), records: map[string]*record.KV{}} }

// write deletes the key if kv is nil.
func (s *store) write(author, key string, kv *record.KV) {
	index := uint64(len(s.changes) + 1)
	old := s.records[key]
	annotation := &record.Annotation{Author: author, Time: s.now.Microseconds(), Message: s.message, Change: s.change}
	if kv != nil {
		kv.Author, kv.Time, kv.CreateIndex, kv.ModifyIndex = author, annotation.Time, index, index
	}
	if kv != nil && old != nil {
		kv.CreateIndex = old.CreateIndex
	}
	s.records[key] = kv
	verdict := s.Add(Change{Index: index, Key: []byte(key), Before: old, After: kv, Annotation: annotation})
	s.changes = append(s.changes, judged{verdict, key})
}

func (s *store) put(author, key string) { s.write(author, key, &record.KV{Value: []byte(rand.Text())}) }

func (s *store) delete(author, key string) { s.write(author, key, nil) }

func (s *store) rewrite(author, key string) {
	s.write(author, key, &record.KV{Value: s.records[key].Value})
}

// repeat calls write with the keys app/0, app/1 and so on.
func (s *store) repeat(count int, every time.Duration, write func(key string)) {
	for i := range count {
		s.now += every
		write(fmt.Sprint("app/", i))
	}
}

func (s *store) quiet() (count int) {
	for _, c := range s.changes {
		if !c.Noise && !s.IsNoise([]byte(c.key), c.Evidence) {
			count++
		}
	}
	return count
}

func TestProgramsLeaveNoQuietChange(t *testing.T) {
	for name, play := range map[string]func(s *store){
		"one key":       func(s *store) { s.repeat(20, 0, func(string) { s.put("job", "k") }) },
		"an hourly job": func(s *store) { s.repeat(20, 61*time.Minute, func(string) { s.put("job", "k") }) },
		"a key with two writers": func(s *store) {
			s.repeat(20, 0, func(string) { s.put("a", "k"); s.put("b", "k") })
		},
		"a key that is busy each night": func(s *store) {
			s.repeat(3, 24*time.Hour, func(string) { s.repeat(20, 0, func(string) { s.put("job", "k") }) })
		},
		"a number in the message": func(s *store) {
			s.repeat(200, 0, func(number string) { s.message = number; s.put("job", "k") })
		},
		"new keys":    func(s *store) { s.repeat(120, 0, func(key string) { s.put("job", key) }) },
		"new folders": func(s *store) { s.repeat(120, 0, func(key string) { s.put("job", key+"x/a/b") }) },
		"a rotation": func(s *store) {
			s.repeat(3, 0, func(string) { s.repeat(500, time.Second, func(key string) { s.put("job", key) }) })
		},
		"a rotation of three hours": func(s *store) {
			s.repeat(3, 0, func(string) { s.repeat(1000, 11*time.Second, func(key string) { s.put("job", key) }) })
		},
		"a folder for each hour": func(s *store) {
			s.repeat(10, 0, func(hour string) {
				s.repeat(12, 5*time.Minute, func(key string) { s.put("job", hour+"/"+key) })
			})
		},
		"a nightly sync": func(s *store) {
			s.repeat(4, 24*time.Hour, func(string) { s.repeat(200, 0, func(key string) { s.put("job", key) }) })
		},
		"leases of three days": func(s *store) {
			var leases []string
			s.repeat(1100, 5*time.Minute, func(key string) {
				s.put("job", key)
				leases = append(leases, key)
				if len(leases) > 3*24*12 {
					s.delete("job", leases[0])
					leases = leases[1:]
				}
			})
		},
		"a slow queue": func(s *store) {
			s.repeat(20, time.Hour, func(key string) { s.put("a", key); s.put("a", key); s.delete("b", key) })
		},
		"a queue with messages": func(s *store) {
			s.message = "work"
			s.repeat(20, 0, func(key string) { s.put("a", key); s.delete("b", key) })
		},
		"keys that expire the next day": func(s *store) {
			s.repeat(20, 0, func(key string) { s.write("job", key, &record.KV{Deadline: 1}) })
			s.now += 24 * time.Hour
			s.repeat(20, 0, func(key string) { s.delete("konsul/expiry", key) })
		},
		"a restart": func(s *store) {
			s.repeat(20, 0, func(string) { s.put("job", "k") })
			s.Detector = Load(s.Save(), 20)
			s.put("job", "k")
		},
	} {
		s := newStore()
		play(s)
		require.Zero(t, s.quiet(), name)
	}
}

func TestWorkersThatWriteAKeyInTurnBecomeBusy(t *testing.T) {
	s := newStore()
	s.put("ann", "k")
	s.repeat(20, 0, func(string) { s.repeat(20, 5*time.Minute, func(worker string) { s.put(worker, "k") }) })
	require.Equal(t, 2, s.quiet(), "the creation, and the end of its value")
}

func TestThePartsOfALargeChangeCountOnce(t *testing.T) {
	s := newStore()
	for _, write := range []func(author, key string){s.put, s.put, s.delete} {
		s.change = uint64(len(s.changes) + 1)
		s.repeat(500, time.Second, func(key string) { write("bob", key) })
	}
	require.Equal(t, 1500, s.quiet())
}

func TestPeopleMakeNoNoise(t *testing.T) {
	for name, play := range map[string]func(s *store){
		"quick edits":     func(s *store) { s.repeat(19, 0, func(string) { s.put("ann", "k") }) },
		"daily edits":     func(s *store) { s.repeat(100, 24*time.Hour, func(string) { s.put("ann", "k") }) },
		"a month of work": func(s *store) { s.repeat(1500, 30*time.Minute, func(key string) { s.put("ann", key) }) },
		"a loop over files": func(s *store) {
			s.repeat(100, 0, func(key string) { s.put("ann", key); s.put("ann", key) })
		},
		"commits": func(s *store) {
			s.repeat(500, 10*time.Minute, func(id string) { s.message = id; s.put("ci", "k") })
		},
		"the deletion of another's new keys": func(s *store) {
			s.repeat(100, 0, func(key string) { s.put("ann", key) })
			s.repeat(100, 0, func(key string) { s.delete("eve", key) })
		},
		"a lock that deletes a setting": func(s *store) {
			s.put("ann", "k")
			s.write("eve", "k", &record.KV{Value: s.records["k"].Value, Session: "s", LockIndex: 2})
			s.delete("konsul/expiry", "k")
		},
		"a lock on a key that was locked before": func(s *store) {
			s.write("ann", "k", &record.KV{LockIndex: 1})
			s.write("eve", "k", &record.KV{Session: "s", LockIndex: 2})
		},
		"a shorter TTL": func(s *store) {
			s.write("ann", "k", &record.KV{Deadline: 9})
			s.write("eve", "k", &record.KV{Deadline: 1})
		},
	} {
		s := newStore()
		play(s)
		require.Len(t, s.changes, s.quiet(), name)
	}
}

func TestNoNoiseHidesTheEndOfAQuietValue(t *testing.T) {
	for author, age := range map[string]time.Duration{"eve": 0, "ann": 2 * time.Hour} {
		s := newStore()
		s.put("ann", "app/db")
		s.now += age
		s.repeat(200, 0, func(key string) { s.put(author, key); s.put(author, key) })
		s.rewrite(author, "app/db") // the record no longer tells who wrote the value, or when
		s.repeat(100, 0, func(string) { s.put(author, "app/db") })
		require.Equal(t, 2, s.quiet(), author)
	}
}

func TestABusyKeyDoesNotHideTheEndOfAnImportedValue(t *testing.T) {
	s := newStore()
	s.repeat(200, 0, func(key string) { s.put("ann", key) })
	s.repeat(100, 0, func(string) { s.put("eve", "app/1") })
	require.Equal(t, 1, s.quiet())
}

func TestNoiseDoesNotHideTheEndOfLastWeeksValue(t *testing.T) {
	s := newStore()
	s.repeat(2, 7*24*time.Hour, func(string) { s.repeat(30, 0, func(string) { s.put("ann", "k") }) })
	require.Equal(t, 1, s.quiet())
}

func TestATokenCannotMakeTheDetectorForgetAnAuthor(t *testing.T) {
	for name, forget := range map[string]func(s *store){
		"a restart": func(s *store) { s.Detector = Load(s.Save(), 2) },
		"a flood": func(s *store) {
			s.repeat(2*maxRecent+1, 0, func(key string) { s.put("eve", key); s.rewrite("eve", key) })
		},
	} {
		s := newStore()
		s.put("ann", "k")
		s.rewrite("eve", "k")
		forget(s)
		s.repeat(30, 0, func(string) { s.put("eve", "k") })
		require.Equal(t, 2, s.quiet(), name)
	}
}

func TestAConsumerCannotPassSettingsOffAsItsQueue(t *testing.T) {
	s := newStore()
	s.repeat(30, 0, func(key string) { s.put("eve", key); s.delete("eve", key) })
	s.repeat(30, 0, func(key string) { s.put("ann", key) })
	s.repeat(30, 0, func(key string) { s.delete("eve", key) })
	require.Equal(t, 60, s.quiet())
}

func TestAScriptThatDeletesOldKeysStaysVisible(t *testing.T) {
	s := newStore()
	s.repeat(1000, 0, func(key string) { s.put("", key) })
	s.now += 2 * time.Hour
	s.repeat(1000, time.Second, func(key string) { s.delete("", key) })
	require.Equal(t, 1000, s.quiet())
}

func TestAQueueHidesNoSettingOfTheSameAuthor(t *testing.T) {
	s := newStore()
	s.put("", "app/db")
	s.now += 2 * time.Hour
	s.repeat(200, 0, func(key string) { s.put("", key); s.delete("", key) })
	s.put("", "app/db")
	s.put("", "app/config/new")
	s.put("", "other/new")
	s.message = "by hand"
	s.put("", "app/new")
	require.Equal(t, 5, s.quiet())
}

func TestAFullTableKeepsTheStreaksThatContinue(t *testing.T) {
	var b busyStreaks
	b.add(streak{Series: 0, From: 1, To: 10 * maxBusyStreaks})
	for i := range uint64(2 * maxBusyStreaks) {
		b.add(streak{Series: i + 1, From: i, To: i})
	}
	require.LessOrEqual(t, len(b.all()), maxBusyStreaks)
	require.Len(t, b.bySeries[0], 1)
}
