package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// onDisk returns a machine whose drafts are directories.
func onDisk(t *testing.T) *Machine {
	t.Helper()
	return Open(t, mvcc.Options{Dir: t.TempDir(), Badger: store.BadgerOptions{ValueLogFileSize: 1 << 20}})
}

func engineDirs(t *testing.T, m *Machine) []string {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join(m.DB.Store().Root(), "[0-9]*"))
	require.NoError(t, err)
	return dirs
}

func restoreStep(m *Machine, step *command.Restore) *command.Result {
	return m.Do(Command{Type: command.Type_TYPE_RESTORE, Message: step})
}

// uploadAndPrepare applies all steps of a restore but the COMMIT, which it returns.
func uploadAndPrepare(t *testing.T, m *Machine, id string, file []byte) *command.Restore {
	t.Helper()
	steps := restoreSteps(id, file)
	for _, step := range steps[:len(steps)-1] {
		wantCode(t, restoreStep(m, step), command.Result_OK)
	}
	require.NoError(t, m.PrepareCommit(t.Context(), m.DB.Published()))
	return steps[len(steps)-1]
}

// backupWith returns a backup with one key.
func backupWith(t *testing.T, key string) []byte {
	t.Helper()
	m := New(t)
	m.Txn(Set(key, "v"))
	return checkedBackup(t, m)
}

func wantOnlyKey(t *testing.T, m *Machine, want string) {
	t.Helper()
	view, err := m.DB.View()
	require.NoError(t, err)
	defer view.Close()
	var got []string
	require.NoError(t, view.ScanKeys([]byte(keys.KVPrefix), nil, func(key []byte) error {
		got = append(got, string(key))
		return nil
	}))
	require.Equal(t, []string{keys.KVPrefix + want}, got)
}

func wantPhase(t *testing.T, m *Machine, want string) {
	t.Helper()
	progress, err := m.RestoreProgress()
	require.NoError(t, err)
	require.Equal(t, want, progress.Phase)
}

// Replicas differ in whether and when they prepare a COMMIT. Random entries before the backup,
// before the upload and before the COMMIT make keys with TTLs, locks, lock delays and tokens.
func TestEveryPreparationGivesTheSameState(t *testing.T) {
	t.Parallel()
	for seed := range testkit.Size[uint64](3, 12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			g, model := NewGenerator(seed, 24), NewModel()
			unprepared := New(t)
			do := func(c Command) {
				unprepared.Do(c)
				model.Apply(c)
			}
			write := func(n int) {
				for range n {
					do(g.Next(model))
				}
			}
			write(300)
			do(Command{Type: command.Type_TYPE_TXN, Stamp: model.Registry.Now, Message: &command.Txn{
				Then: []*command.Op{setTTL("expiring", "v", time.Hour), Set("plain", "v")},
			}})
			saved, steps := model.Backup(), restoreSteps("r", checkedBackup(t, unprepared))
			write(20)
			for _, step := range steps[:len(steps)-1] {
				restoreStep(unprepared, step)
				model.Skip()
			}
			lastPiece := model.Index
			write(20)
			now := model.Registry.Now + int64(time.Second)
			res := unprepared.At(time.Duration(now), command.Type_TYPE_RESTORE, steps[len(steps)-1])
			wantCode(t, res, command.Result_OK)
			model.Restore(saved, res.Index, now)

			prepared, rereading := onDisk(t), New(t)
			rereading.LimitSavedRest(0)
			for _, m := range []*Machine{prepared, rereading} {
				m.ApplyBatch(unprepared.Log[:lastPiece])
				require.NoError(t, m.PrepareCommit(t.Context(), lastPiece))
				wantPhase(t, m, wire.RestorePreparing)
				m.ApplyBatch(unprepared.Log[lastPiece:])
			}
			for _, m := range []*Machine{unprepared, prepared, rereading} {
				modelLog{model: model}.checkState(t, m, res.Index)
				require.Equal(t, model.Dump(), Dump(t, m.DB, res.Index))
				require.Equal(t, unprepared.MustDigest(res.Index), m.MustDigest(res.Index))
			}
		})
	}
}

// The preparation cannot know which locks of the backup are still held at the COMMIT.
func TestAPreparedCommitDelaysOnlyLostLocks(t *testing.T) {
	const s = time.Second
	m := New(t)
	session(m, s, &command.SessionCreate{Id: "holder", LockDelay: int64(10 * s)})
	session(m, s, &command.SessionCreate{Id: "next"})
	txnAt(m, s, acquire("kept", "holder"), Set("lost", "v"))
	commit := uploadAndPrepare(t, m, "r", checkedBackup(t, m))
	wantDelay(t, m, s, "lost", "holder", 0)
	wantCode(t, m.At(s, command.Type_TYPE_RESTORE, commit), command.Result_OK)
	txnAt(m, s, release("kept", "holder"))
	wantDelay(t, m, s, "kept", "next", 0)
	wantDelay(t, m, s, "lost", "next", 10*s)
}

func TestAPreparedCommitReadsNoPiece(t *testing.T) {
	m := New(t)
	commit := uploadAndPrepare(t, m, "r", backupWith(t, "saved"))
	index := m.Skip().Index
	u := m.DB.NewUpdate(index)
	u.At(index).Set(keys.RestoreChunkKey(0), []byte("no backup"))
	_, err := u.Commit(index)
	require.NoError(t, err)
	wantCode(t, restoreStep(m, commit), command.Result_OK)
	wantOnlyKey(t, m, "saved")
}

func TestAPreparedCommitIsRefused(t *testing.T) {
	file := backupWith(t, "saved")
	m := onDisk(t)
	m.Txn(Set("live", "v"))
	for id, prepare := range map[string]func(id string) *command.Restore{
		"checksum": func(id string) *command.Restore {
			commit := uploadAndPrepare(t, m, id, file)
			commit.Sha256[0]++
			return commit
		},
		"truncated": func(id string) *command.Restore { return uploadAndPrepare(t, m, id, file[:len(file)-1]) },
	} {
		wantCode(t, restoreStep(m, prepare(id)), command.Result_RESTORE_REFUSED)
		wantOnlyKey(t, m, "live")
		require.Len(t, engineDirs(t, m), 1, id)
	}
}

func TestASecondRestoreDoesNotUseTheDraftOfTheFirst(t *testing.T) {
	m := onDisk(t)
	first := uploadAndPrepare(t, m, "first", backupWith(t, "first"))
	lastPiece := m.DB.Published()
	steps := restoreSteps("second", backupWith(t, "second"))
	for _, step := range steps[:len(steps)-1] {
		restoreStep(m, step)
	}
	require.NoError(t, m.PrepareCommit(t.Context(), lastPiece)) // a late request for the first
	wantPhase(t, m, wire.RestoreReplicating)
	wantCode(t, restoreStep(m, first), command.Result_RESTORE_LOST)
	wantCode(t, restoreStep(m, steps[len(steps)-1]), command.Result_OK)
	wantOnlyKey(t, m, "second")
	wantPhase(t, m, wire.RestoreNone)
	testkit.Until(t, "one engine", func() bool { return len(engineDirs(t, m)) == 1 })
}

func TestTheDraftOfAPreparationIsDiscarded(t *testing.T) {
	m := onDisk(t)
	wantPhase(t, m, wire.RestoreNone)
	uploadAndPrepare(t, m, "r", backupWith(t, "saved"))
	m.DiscardPrepared("r")
	progress, err := m.RestoreProgress()
	require.NoError(t, err)
	const piece = command.MaxRestoreChunk
	require.Equal(t, wire.RestoreProgress{Phase: wire.RestorePreparing, DoneBytes: piece, TotalBytes: piece}, progress)

	for _, discard := range []func(){func() { m.DiscardPrepared("other") }, m.Close} {
		require.NoError(t, m.PrepareCommit(t.Context(), m.DB.Published()))
		require.Len(t, engineDirs(t, m), 2)
		discard()
		require.Len(t, engineDirs(t, m), 1)
		wantPhase(t, m, wire.RestoreReplicating)
	}
	require.NoError(t, m.PrepareCommit(t.Context(), m.DB.Published()))
	require.Len(t, engineDirs(t, m), 1, "after Close")
}

func receive(t *testing.T, m *Machine, file []byte) bool {
	t.Helper()
	src, err := snapshot.NewReader(bytes.NewReader(file))
	require.NoError(t, err)
	return m.Receive(src)
}

func TestRestoreReadsOnlyTheHeaderOfAReceivedSnapshot(t *testing.T) {
	m, file := New(t), backupWith(t, "received")
	require.True(t, receive(t, m, file))
	unreadable := io.MultiReader(bytes.NewReader(file[:len(file)-1]), iotest.ErrReader(errors.New("read to its end")))
	require.NoError(t, m.Restore(io.NopCloser(unreadable)))
	wantOnlyKey(t, m, "received")
}

func TestTheDraftOfAnotherSnapshotIsDiscarded(t *testing.T) {
	m, file := onDisk(t), backupWith(t, "received")
	require.False(t, receive(t, m, file[:len(file)-1]))
	require.Len(t, engineDirs(t, m), 1)
	for range 2 {
		require.True(t, receive(t, m, file))
		require.Len(t, engineDirs(t, m), 2)
	}
	other := ReadFile(t, backupWith(t, "other"))
	other.Header.Index++
	require.NoError(t, m.Restore(io.NopCloser(bytes.NewReader(other.Bytes()))))
	wantOnlyKey(t, m, "other")
	require.True(t, receive(t, m, file))
	m.Close()
	testkit.Until(t, "one engine", func() bool { return len(engineDirs(t, m)) == 1 })
}
