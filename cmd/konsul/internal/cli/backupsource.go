package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/encryption"
)

// restoreInput is the backup to restore: files, or a chain in a directory or bucket.
type restoreInput struct {
	paths            []string
	until, cluster   string // flags
	allowUnencrypted bool
	logged           bool // the progress also appears without a terminal

	store      backup.Store // nil for files
	all, chain backup.Catalog
	fetcher    *backup.Fetcher // set by open
	skipped    []string        // the errors of damaged files that other backups have replaced
}

// maxBackupFiles is how many files a command accepts as arguments. It opens them all at once.
const maxBackupFiles = 1000

// bucketRetry is how long a command repeats a request to a bucket. It is long, because a restore
// that gives up has to download everything again.
const bucketRetry = 2 * time.Minute

// register adds the flags that select a chain.
func (in *restoreInput) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&in.until, "until", "",
		"use the newest state in SOURCE up to this time (2026-03-01T14:30:00Z) or age (10m)")
	cmd.Flags().StringVar(&in.cluster, "cluster", "",
		"the cluster as 'backup list' shows it, if SOURCE has backups of several")
	cmd.Flags().BoolVar(&in.allowUnencrypted, "allow-unencrypted", false,
		"accept unencrypted files despite a key; anyone who can write to SOURCE can forge them")
}

// isSource reports whether an argument names a directory or a bucket, and not a file.
func isSource(path string) bool {
	info, err := os.Stat(path)
	return backup.IsURL(path) || (err == nil && info.IsDir())
}

// scanSource lists a directory or bucket.
func scanSource(
	cmd *cobra.Command, k *keyFile, location string,
) (backup.Store, backup.Catalog, []backup.Unreadable, error) {
	if !isSource(location) {
		return nil, nil, nil, fmt.Errorf("%s is neither a directory nor s3://BUCKET/PREFIX", location)
	}
	keys, err := k.read()
	if err != nil {
		return nil, nil, nil, err
	}
	store, err := backup.NewStore(location, backup.StoreOptions{RetryFor: bucketRetry})
	if err != nil {
		return nil, nil, nil, err
	}
	all, unreadable, err := backup.Scan(cmd.Context(), store, keys.Files())
	for _, u := range unreadable {
		warnUnreadable(cmd, u.Path, u.Error)
	}
	return store, all, unreadable, err
}

func warnUnreadable(cmd *cobra.Command, path, reason string) {
	fmt.Fprintf(cmd.ErrOrStderr(), "konsul: warning: cannot read %s: %s\n",
		readable([]byte(path)), readable([]byte(reason)))
}

// plan finds the chain if the argument is a directory or bucket.
func (in *restoreInput) plan(cmd *cobra.Command, k *keyFile, onNode bool) (err error) {
	if onNode || len(in.paths) > 1 || !isSource(in.paths[0]) {
		if in.until != "" || in.cluster != "" || in.allowUnencrypted {
			return usage(cmd, "--until, --cluster and --allow-unencrypted need one SOURCE: "+
				"a directory on this machine, or s3://BUCKET/PREFIX")
		}
		return nil
	}
	var until time.Time
	if in.until != "" {
		p, _ := wire.ParsePoint(in.until)
		if !p.IsTime() {
			_, err = wire.ParseTime(in.until) // its error does not offer an index
			return usage(cmd, "--until %q: it %w (or an age such as 10m)", in.until, err)
		}
		until = p.TimeAt(time.Now())
	}
	in.store, in.all, _, err = scanSource(cmd, k, in.paths[0])
	if err != nil {
		return explain(cmd.Parent().Name()+" "+cmd.Name(), err)
	}
	in.chain, err = in.all.Plan(in.cluster, until)
	if errors.Is(err, backup.ErrSeveralClusters) {
		err = errors.Join(err, printRanges(cmd.ErrOrStderr(), rangesOf(in.all)))
	}
	if err != nil {
		return explain(cmd.Parent().Name()+" "+cmd.Name(), err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "found %s (files: %d, %s)\n", in, len(in.chain), size(in.chain.Size()))
	return nil
}

// String names the files, or the state that the chain reaches.
func (in *restoreInput) String() string {
	if in.store == nil {
		return readable([]byte(strings.Join(in.paths, ", ")))
	}
	last := in.chain.Last()
	return describeState(last.Header.Index, last.Header.ClusterID, last.Time())
}

func describeState(index uint64, cluster string, at time.Time) string {
	return fmt.Sprintf("index %d of cluster %s at %s",
		index, readable([]byte(cluster)), at.UTC().Format(backup.TimeLayout))
}

// open returns the files of the chain and their names. The caller must close the files, also after
// an error.
func (in *restoreInput) open(
	cmd *cobra.Command, keys *encryption.Keys,
) (files []backup.LocalFile, names []string, err error) {
	if in.store != nil {
		files, err = in.fetch(cmd, keys)
		return files, []string{"the full backup", "the increments"}, NeedsKey(err)
	}
	for _, path := range in.paths {
		file, err := in.openFile(cmd, path)
		if err != nil {
			return files, nil, err
		}
		files = append(files, file)
	}
	return files, in.paths, nil
}

// gauge returns the gauge for one pass over the backup.
func (in *restoreInput) gauge(cmd *cobra.Command, what string, total int64) *gauge {
	if in.logged {
		return newLoggedGauge(cmd.ErrOrStderr(), what, total)
	}
	return newGauge(cmd.ErrOrStderr(), what, total)
}

func (in *restoreInput) fetch(cmd *cobra.Command, keys *encryption.Keys) ([]backup.LocalFile, error) {
	meter := in.gauge(cmd, "downloading", in.chain.Size())
	defer meter.done()
	in.fetcher = &backup.Fetcher{
		Store: in.store, Keys: keys.Files(), AllowUnencrypted: in.allowUnencrypted, Progress: meter,
		Spool: func(r io.Reader) (backup.LocalFile, error) { return spool(cmd, r) },
		Skipped: func(err error) {
			in.skipped = append(in.skipped, err.Error())
			meter.done()
			fmt.Fprintf(cmd.ErrOrStderr(), "konsul: warning: %v; other backups lead to the same state\n", err)
		},
	}
	files, used, err := in.fetcher.Fetch(cmd.Context(), in.all, in.chain)
	in.chain = used
	if errors.Is(err, backup.ErrUnencrypted) {
		err = fmt.Errorf("%w; if you trust the source, add --allow-unencrypted", err)
	}
	return files, err
}
