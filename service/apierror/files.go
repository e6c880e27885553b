package apierror

import (
	"errors"
	"io/fs"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

// fileErrors has the codes of errors about backup files. They are not in sentinels, because the
// same errors are internal ones if they concern the node's own files. The first match wins.
var fileErrors = []struct {
	is   error
	code string
}{
	{backup.ErrBadPath, "bad_request"},
	{backup.ErrNotFound, "not_found"},
	{snapshot.ErrNotSnapshot, "not_a_backup"},
	{snapshot.ErrTooNew, "backup_too_new"},
	{logformat.ErrTooOld, "backup_too_old"},
	{encryption.ErrNoKey, "backup_key"},
	{encryption.ErrWrongKey, "backup_key"},
	{snapshot.ErrCorrupt, "backup_corrupt"},
	{encryption.ErrDamaged, "backup_corrupt"},
	{snapshot.ErrChain, "backup_chain"},
	{fs.ErrPermission, "permission"},
}

// OfFile gives an error about a file its code. It returns other errors unchanged.
func OfFile(err error) error {
	if errors.As(err, new(*Error)) || errors.Is(err, ErrClientGone) || errors.Is(err, raftstore.ErrOutcomeUnknown) {
		return err
	}
	if errors.Is(err, backup.ErrExists) {
		return New("exists", `%s; send "overwrite":true to replace it, or choose another path`, err)
	}
	for _, e := range fileErrors {
		if errors.Is(err, e.is) {
			return New(e.code, "%s", err)
		}
	}
	if errors.As(err, new(*fs.PathError)) && sentinelError(err) == nil {
		return New("file_error", "%s", err)
	}
	return err
}
