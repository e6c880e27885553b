package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit"
)

func memoryDB(t *testing.T) *DB {
	t.Helper()
	db, err := Open(Options{InMemory: true}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

func openView(t *testing.T, db *DB) *View {
	t.Helper()
	v, err := db.View()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Close)
	return v
}

// Within one Update the index of deadlines reads the same as when the
// entries are applied one by one, for any interval.
func TestDue(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for round := range testkit.Size(30, 60) {
		db := memoryDB(t)
		q := keys.DueQueue(round) % keys.DueQueues
		live := map[string]bool{}
		var u *Update
		for index := uint64(1); index <= 40; index++ {
			if u == nil {
				u = db.NewUpdate(index)
			}
			tx := u.At(index)
			for range r.IntN(4) {
				at, subject := r.Int64N(20), []byte(fmt.Sprint([]string{"ses:", "kv:"}[r.IntN(2)], r.IntN(3)))
				if r.IntN(3) > 0 {
					tx.SetDue(at, subject)
					live[string(keys.DueKey(at, subject))] = true
				} else {
					tx.DropDue(at, subject)
					delete(live, string(keys.DueKey(at, subject)))
				}
			}
			from, to, limit := r.Int64N(20), r.Int64N(22), 1+r.IntN(8)
			var want []string
			for key := range live {
				if at, subject, _ := keys.DueAt([]byte(key)); keys.DueQueueOf(subject) == q && at >= from && at <= to {
					want = append(want, fmt.Sprintf("%04d %s", at, subject))
				}
			}
			slices.Sort(want)
			want = want[:min(len(want), limit)]
			due, err := tx.Due(q, from, to, limit)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, d := range due {
				got = append(got, fmt.Sprintf("%04d %s", d.Deadline, d.Subject))
			}
			if !slices.Equal(got, want) {
				t.Fatalf("round %d, index %d: due %q, want %q", round, index, got, want)
			}
			if r.IntN(3) == 0 {
				if _, err := u.Commit(index); err != nil {
					t.Fatal(err)
				}
				u = nil
			}
		}
		if u != nil {
			if _, err := u.Commit(40); err != nil {
				t.Fatal(err)
			}
		}
		checkNextDue(t, db, q, live)
	}
}

// checkNextDue searches with a small budget, as often as it takes.
func checkNextDue(t *testing.T, db *DB, q keys.DueQueue, live map[string]bool) {
	t.Helper()
	v := openView(t, db)
	want := ""
	for key := range live {
		if q.Has([]byte(key)) && (want == "" || key < want) {
			want = key
		}
	}
	for from := q.From(0); ; {
		found, goOn, err := v.NextDue(q, from, 2)
		if err != nil {
			t.Fatal(err)
		}
		if found != nil || goOn == nil {
			if string(found) != want {
				t.Fatalf("the next is %q, want %q", found, want)
			}
			return
		}
		if string(goOn) <= string(from) {
			t.Fatalf("no progress from %q", from)
		}
		from = goOn
	}
}
