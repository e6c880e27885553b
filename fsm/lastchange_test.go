package fsm_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
)

func TestTicksAndBackupMarkersAreNoChange(t *testing.T) {
	t.Parallel()
	m := fsmtest.New(t)
	for _, op := range []*command.Op{
		fsmtest.Set("a", "1"), fsmtest.Set("b", "1"), fsmtest.Delete("a"), fsmtest.DeletePrefix("b"),
	} {
		index := m.Txn(op).Index
		now := time.Duration(index) * time.Minute
		m.Tick(now)
		m.At(now, command.Type_TYPE_BACKUP_MARKER, &command.BackupMarker{Full: index})
		require.Equal(t, index, m.LastChange())
	}
}
