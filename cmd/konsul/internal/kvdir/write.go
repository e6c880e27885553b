package kvdir

import (
	"cmp"
	"context"
)

// write carries out the plan. Everything that needs disk space precedes the first change of a file.
func (u *update) write(ctx context.Context) error {
	u.pending = u.hasMark(pendingFile)
	c := &commit{update: u, dirs: newCursor(u.root), touched: map[string]bool{}}
	defer c.dirs.close()
	defer c.discardStaged()
	if err := c.stage(ctx); err != nil {
		return err
	}
	if err := u.recordPlan(); err != nil {
		return err
	}
	err := c.run()
	changed := u.written > 0 || c.deletedFiles > 0
	u.pending = u.pending || (changed && u.options.TrackPending)
	err = cmp.Or(err, u.setMark(pendingFile, u.pending))
	if err != nil {
		return err
	}
	if err := u.commitBase(); err != nil {
		return err
	}
	if u.options.Prune && u.doubt == "" && len(u.foreign) == 0 {
		if err := u.setMark(ownedFile, true); err != nil {
			return err
		}
	}
	return u.setMark(incompleteFile, len(u.skipped) > 0 || u.state.Partial)
}

// recordPlan writes the metadata, including the marks that must exist if the process is killed
// during the commit.
func (u *update) recordPlan() error {
	files := [][2]string{{ignoreFile, "*\n"}, {originFile, u.origin}}
	if u.ttlsChanged {
		files = append(files, [2]string{ttlFile, u.ttlLines()})
	}
	for _, file := range files {
		if err := u.writeMeta(file[0], file[1]); err != nil {
			return err
		}
	}
	if err := u.planBase(); err != nil {
		return err
	}
	if len(u.creates) > 0 {
		if err := u.setMark(incompleteFile, true); err != nil {
			return err
		}
	}
	changes := len(u.creates)+len(u.replaces)+len(u.deletes) > 0
	return u.setMark(pendingFile, u.pending || (changes && u.options.TrackPending))
}
