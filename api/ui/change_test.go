package ui

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// After the undo of a later change, the page must offer the undo of the earlier one.
func TestAKeyThatWasChangedBackCanBeUndone(t *testing.T) {
	before := &record.KV{Value: []byte("good"), ModifyIndex: 1}
	after := &record.KV{Value: []byte("bad"), ModifyIndex: 2}
	require.True(t, undoEffectOf(before, after, &record.KV{Value: []byte("worse"), ModifyIndex: 3}, false).Kept)
	require.True(t, undoEffectOf(before, after, &record.KV{Value: []byte("bad"), ModifyIndex: 4}, false).Writes)
}
