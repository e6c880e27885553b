package kvdir

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/internal/disk/atomicfile"
)

// parallelSyncs is the number of files that are staged at once. A file system commits concurrent
// syncs together.
const parallelSyncs = 32

// stagedFile is a complete and synced file in stagingDir.
type stagedFile struct {
	temporary string // its name there
	name      string // its final name
	stamp     stamp
}

// write carries out the plan. Everything that needs disk space precedes the first change of a file.
func (u *update) write(ctx context.Context) error {
	u.pending = u.hasMark(pendingFile)
	c := &commit{update: u, touched: map[string]bool{}}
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
	return u.setMark(incompleteFile, len(u.skipped) > 0 || u.state.Partial)
}

// recordPlan writes the metadata, including the marks that must exist if the process is killed
// during the commit.
func (u *update) recordPlan() error {
	files := [][2]string{{ignoreFile, "*\n"}, {originFile, u.origin}, {ttlFile, u.ttlLines()}}
	for _, file := range files {
		if err := u.writeMeta(file[0], file[1]); err != nil {
			return err
		}
	}
	if len(u.creates) > 0 {
		if err := u.setMark(incompleteFile, true); err != nil {
			return err
		}
	}
	changes := len(u.creates)+len(u.replaces)+len(u.deletes) > 0
	return u.setMark(pendingFile, u.pending || (changes && u.options.TrackPending))
}

// stage writes all new files to stagingDir.
func (c *commit) stage(ctx context.Context) error {
	names := slices.Concat(c.creates, c.replaces)
	if len(names) == 0 {
		return nil
	}
	err := c.meta.Mkdir(stagingDir, 0o700)
	if err == nil {
		c.staging, err = openChild(c.meta, stagingDir)
	}
	if err != nil {
		return c.failure("writing", path.Join(metaDir, stagingDir), err)
	}
	c.staged = make([]stagedFile, len(names))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelSyncs)
	for i, name := range names {
		if groupCtx.Err() != nil {
			break
		}
		c.staged[i] = stagedFile{temporary: strconv.Itoa(i), name: name}
		group.Go(func() error { return c.stageFile(&c.staged[i]) })
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

func (c *commit) stageFile(file *stagedFile) error {
	value := c.wanted[file.name]
	info, err := createFile(c.staging, file.temporary, value, c.options.Mode)
	if err != nil {
		// The text omits the name, so that each attempt on a full disk has the same error.
		return c.failure("writing to", ".", err)
	}
	file.stamp = c.stampOf(info, value)
	return nil
}

func (c *commit) discardStaged() {
	if c.staging != nil {
		_ = c.staging.Close()
	}
	_ = c.meta.RemoveAll(stagingDir) // the next stage fails if it still exists
}

// createFile writes and syncs a file that does not exist yet. So it never writes through a link.
func createFile(dir *os.Root, name string, content []byte, mode fs.FileMode) (fs.FileInfo, error) {
	file, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return nil, err
	}
	addMode(file, mode)
	_, err = file.Write(content)
	if err == nil {
		err = file.Sync()
	}
	info, errStat := file.Stat()
	return info, cmp.Or(err, errStat, file.Close())
}

// syncDir makes the names in a directory durable.
func syncDir(dir *os.Root) error { return atomicfile.SyncDirs(dir, ".") }
