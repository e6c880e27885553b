package backups

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/raftstore"
)

// replacedPrefix and the index of a restore are the path of the state that it has replaced. The
// listed path of a file has a slash, so it never equals one of these.
const replacedPrefix = "before-restore-"

// restoreOf returns the index of the restore, if path is that of a replaced state.
func restoreOf(path string) (restore uint64, ok bool) {
	number, ok := strings.CutPrefix(path, replacedPrefix)
	restore, err := strconv.ParseUint(number, 10, 64)
	return restore, ok && err == nil
}

func describeReplaced(s raftstore.ReplacedState) wire.Backup {
	return wire.Backup{
		Path: fmt.Sprint(replacedPrefix, s.Restore), SizeBytes: s.Size, BackupInfo: describeBackup(s.Header),
		ReplacedBy: s.Restore, ExpiresAt: s.Expires().UTC(),
	}
}

// open opens a file of the backup directory, or a replaced state. Call closeFiles.
func (b *Backups) open(ctx context.Context, path string) (backup.File, error) {
	if restore, ok := restoreOf(path); ok {
		return b.node.OpenReplaced(ctx, restore)
	}
	if b.cfg.Dir == nil {
		return nil, errNoBackupDir
	}
	return b.cfg.Dir.Open(path)
}

// copyReplaced is Copy for a replaced state. It has the key of a backup, because only this node has
// the key of its file.
func (b *Backups) copyReplaced(ctx context.Context, restore uint64, w io.Writer, begin func()) error {
	state, err := b.node.OpenReplaced(ctx, restore)
	if err != nil {
		return err
	}
	begin()
	sealed := backup.Seal(w, b.cfg.Dir.Keys())
	if err := copyUntil(ctx, sealed, state); err != nil {
		return err
	}
	return sealed.Close()
}
