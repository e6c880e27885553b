package transport

import (
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// The leader sends a snapshot to a member that needs such an entry.
func TestACompactedEntryIsNoError(t *testing.T) {
	var out testkit.Log
	log := NewLogger(hclog.New(&hclog.LoggerOptions{Output: &out}))
	log.Error("failed to get log", "index", 1, "error", raft.ErrLogNotFound)
	require.Empty(t, out.String())
	log.Error("failed to get log", "index", 2, "error", errors.New("wrong checksum"))
	require.Len(t, out.Lines("[ERROR]", "index=2"), 1)
}
