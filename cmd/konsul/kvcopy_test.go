package main

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/server/servertest"
)

func TestPromoteMoveAndUndo(t *testing.T) {
	t.Setenv("KONSUL_HTTP_ADDR", servertest.New(t).Addr())
	for _, pair := range []string{"staging/db new-secret", "prod/db old-secret", "prod/extra extra-secret"} {
		exits(t, "kv put "+pair, 0, "is set")
	}
	exits(t, "kv diff staging prod", 0, "to make prod/ equal to staging/: konsul kv copy --prune staging/ prod/\n")
	exits(t, "kv copy stagin/ prod/ --prune", 3, "has no keys")
	exits(t, "kv copy staging prod --dry-run", 3, "ends with a slash")
	exits(t, "kv move prod/ prod/old/", 2, "contains the other")
	for _, line := range []string{"copy --prune", "copy --prune --json", "move", "move --json"} {
		require.NotContains(t, exits(t, "kv "+line+" staging/ prod --dry-run", 4, "prod/db"), "secret")
	}
	exits(t, "kv copy staging/ prod/ --dry-run --show-stored", 4, "  -old-secret\n  +new-secret\n")

	out := exits(t, "kv copy staging/ prod/ --prune -m promotion", 0, "0 keys created, 1 updated, 1 deleted")
	require.NotContains(t, out, "secret")
	exits(t, "kv diff staging/ prod/", 0, "0 keys differ")
	exits(t, "kv log prod/", 0, "promotion")
	exits(t, regexp.MustCompile(`kv undo \d+`).FindString(out), 0, "prod/extra")
	exits(t, "kv get prod/db", 0, "old-secret")

	exits(t, "kv move prod/db prod/db2", 0, "1 key created, 0 updated, 1 deleted")
	exits(t, "kv move prod/db2 staging/", 0, "created staging/db2")
	require.NotContains(t, exits(t, "kv move staging/ prod/", 0, "2 keys created, 0 updated, 2 deleted"), "--prune")
	require.Equal(t, "prod/db\nprod/db2\nprod/extra\n", exits(t, "kv list", 0, "prod/db"))
}

func TestACopyDoesNotCallAnExpiredKeyLocked(t *testing.T) {
	s, l := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	s.Put("/kv/b/old", "0").Want(200)
	s.Put("/kv/a/old?ttl=1m", "1").Want(200)
	from := s.Put("/kv/a/renewed?ttl=1m", "1").Want(200).Index()
	l.Advance(2 * time.Minute)
	s.Put("/kv/a/renewed?ttl=1m", "1").Want(200)
	out := exits(t, fmt.Sprint("kv copy a/ b/ --keep-after ", from), 1, "expired, and are skipped: a/old, a/renewed")
	require.Contains(t, out, "a new copy takes the current keys")
	exits(t, "kv copy a/ b/", 0, "created b/renewed")
}

func TestAMoveOfKeysWithoutHistoryPromisesNoUndo(t *testing.T) {
	l := apitest.NewLocalWithHistory(t, history.Limits{ShortLived: []string{"vault/"}})
	t.Setenv("KONSUL_HTTP_ADDR", apitest.Start(t, apitest.Config{}, l, nil).URL)
	exits(t, "kv put app/k 1", 0, "is set")
	require.NotContains(t, exits(t, "kv copy app/ other/", 0, "undo: konsul kv undo"), "warning")
	exits(t, "kv copy app/ vault/a/ --dry-run", 4, "warning: this copy cannot be undone")
	for _, line := range []string{"app/ vault/a/", "vault/a/ vault/b/ --json"} {
		require.NotContains(t, exits(t, "kv move "+line, 0, "warning: this move cannot be undone"), "kv undo")
	}
	exits(t, "kv move vault/b/ app/", 2, "keeps no history")
	require.Equal(t, "other/k\nvault/b/k\n", exits(t, "kv list", 0, "vault/b/k"))
}
