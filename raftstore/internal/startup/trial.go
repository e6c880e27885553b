package startup

import (
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// OpenTrial opens a node's log and snapshots, with an empty engine in datadir.TrialDir. The node's
// own engine stays closed, so the caller may apply entries that are not committed. The caller has
// locked the data directory, and has made an empty TrialDir.
func OpenTrial(o Options, id *datadir.Identity) (f *Files, from Origin, err error) {
	f = &Files{ID: id}
	defer func() {
		if err != nil {
			_ = f.Close() // err is the more useful error
			f = nil
		}
	}()
	keys, _, err := encryption.OpenDirectory(o.DataDir, o.Encryption, false)
	if err != nil {
		return f, from, err
	}
	f.Log, err = OpenLog(o, keys)
	if err != nil {
		return f, from, err
	}
	f.Snapshots, err = openSnapshots(o, keys)
	if err != nil {
		return f, from, err
	}
	o.DataDir = datadir.TrialDir(o.DataDir)
	d := decision{Options: o, keys: keys, snapshots: f.Snapshots}
	found, err := d.quickCheck()
	if err != nil {
		return f, from, err
	}
	if err := found.pick(f.Snapshots.Verify); err != nil {
		return f, from, err
	}
	f.DB, err = OpenEngine(o, keys)
	return f, Origin{Base: found.meta, Newest: found.meta, Restore: found.meta != nil}, err
}
