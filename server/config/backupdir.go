package config

import (
	"path/filepath"
	"slices"
	"strings"
)

// checkBackupDir keeps backups separate from the node's own files: users choose the names of
// backups, and one called node-id would make the node unusable. A separate directory below data_dir
// is allowed; see Result.BackupsWithData.
func (r *Result) checkBackupDir(report reportFunc, key, dir string) {
	p := r.Persistence
	if p.DataDir == "" || dir == "" {
		return // not set, or already reported
	}
	data := realPath(p.DataDir)
	backups := realPath(dir)
	var how string
	switch {
	case data == backups:
		how = "is"
	case isInside(backups, data) && ownDir(backups[len(strings.TrimSuffix(data, "/"))+1:]):
		how = "is among the node's own files in"
	case isInside(data, backups):
		how = "contains"
	default:
		return
	}
	report(key, "%s %s persistence.data_dir (%s): backups need a separate directory", dir, how, p.DataDir)
}

// ownDir reports whether a path below data_dir is in one of the node's own directories there.
func ownDir(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return slices.Contains([]string{"engine", "raft", "snapshots", "spool"}, first) ||
		strings.HasPrefix(first, "damaged-") || strings.HasPrefix(first, "before-recovery-")
}

// BackupsWithData reports whether backups are in the data directory and would be lost with it.
func (r *Result) BackupsWithData() bool {
	return !r.InMemory() && isInside(realPath(r.Persistence.BackupDir), realPath(r.Persistence.DataDir))
}

// realPath returns the absolute path, with links resolved in the part that exists.
func realPath(path string) string {
	abs, err := filepath.Abs(path)
	if err != nil {
		return filepath.Clean(path)
	}
	// Move components from dir to rest until dir exists.
	dir := abs
	rest := ""
	for {
		if linked, err := filepath.EvalSymlinks(dir); err == nil {
			return filepath.Join(linked, rest)
		}
		if dir == filepath.Dir(dir) {
			return abs
		}
		rest = filepath.Join(filepath.Base(dir), rest)
		dir = filepath.Dir(dir)
	}
}

// isInside reports whether path is in dir.
func isInside(path, dir string) bool {
	return strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}
