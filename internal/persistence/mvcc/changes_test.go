package mvcc

import (
	"context"
	"errors"
	"testing"
)

func TestScansOfTheHistoryEnd(t *testing.T) {
	db := filled(t, Options{InMemory: true, Badger: small}, 2000)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, _, err := changesPage(ctx, db, allKeys, 0, 2000, 10); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if _, _, err := db.Digest(ctx, 2000); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if changed, err := db.ChangedSince(ctx, []byte("kv:k1"), true, 5); !changed || err != nil {
		t.Fatal("an exact key needs no scan", changed, err)
	}
}
