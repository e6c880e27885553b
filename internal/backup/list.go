package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Info describes a backup.
type Info struct {
	// Name is below the directory or prefix, with slashes.
	Name string
	Size int64
	// Header has only ClusterID, Index, Since and CreatedAt if it was taken from the name.
	Header snapshot.Header
	// timeline counts how often the indexes of the cluster went back before this backup. That
	// happens when all its disks are reset to an earlier state.
	timeline uint64
}

// TimeLayout formats the time of a backup without loss.
const TimeLayout = "2006-01-02T15:04:05.000Z07:00"

// Time returns the time of the state in the backup, in UTC, with the precision of TimeLayout.
func (i Info) Time() time.Time {
	return time.Unix(0, i.Header.CreatedAt).UTC().Truncate(time.Millisecond)
}

func (i Info) full() bool { return i.Header.Since == 0 }

const scheduledTime = "20060102T150405.000Z"

var scheduledPattern = regexp.MustCompile(`^konsul-(.+)-(\d{8}T\d{6}\.\d{3}Z)-(\d+)-(?:full|since-(\d+))(?:-timeline-(\d+))?\.snap$`)

// clusterPrefix begins the names of a cluster's scheduled backups.
func clusterPrefix(cluster string) string { return scheduledPrefix + url.PathEscape(cluster) + "-" }

// scheduledName returns a name from which a listing can build chains.
func (i Info) scheduledName() string {
	kind := "full"
	if !i.full() {
		kind = fmt.Sprintf("since-%d", i.Header.Since)
	}
	if i.timeline > 0 {
		kind += fmt.Sprintf("-timeline-%d", i.timeline)
	}
	return fmt.Sprintf("%s%s-%d-%s%s", clusterPrefix(i.Header.ClusterID), i.Time().Format(scheduledTime), i.Header.Index, kind, extension)
}

// parseName fills in i from a name of scheduledName. It returns false for other names.
func (i *Info) parseName() bool {
	m := scheduledPattern.FindStringSubmatch(path.Base(i.Name))
	if m == nil {
		return false
	}
	cluster, err1 := url.PathUnescape(m[1])
	at, err2 := time.Parse(scheduledTime, m[2])
	index, err3 := strconv.ParseUint(m[3], 10, 64)
	since, err4 := strconv.ParseUint(cmp.Or(m[4], "0"), 10, 64)
	timeline, err5 := strconv.ParseUint(cmp.Or(m[5], "0"), 10, 64)
	if cmp.Or(err1, err2, err3, err4, err5) != nil {
		return false
	}
	i.Header = snapshot.Header{ClusterID: cluster, Index: index, Since: since, CreatedAt: at.UnixNano()} //nolint:forbidigo // a date
	i.timeline = timeline
	return true
}

// Unreadable is a file that looks like a backup, but whose header cannot be read.
type Unreadable struct {
	Path  string `json:"path"`
	Error string `json:"error"`
}

// List describes the backups in the directory from their headers, the oldest first. It leaves out
// scheduled increments, of which there are thousands: Catalog.Ranges summarizes them.
func (d *Dir) List(ctx context.Context) ([]Info, []Unreadable, error) {
	files, err := dirStore{d}.List(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	files = slices.DeleteFunc(files, func(i Info) bool { return i.parseName() && !i.full() })
	found, unreadable := readHeaders(ctx, dirStore{d}, d.keys, files)
	slices.SortStableFunc(found, func(a, b Info) int { return cmp.Compare(a.Header.CreatedAt, b.Header.CreatedAt) })
	return found, unreadable, ctx.Err()
}

// Scan finds all backups in a store. It opens only the files that no schedule has named.
func Scan(ctx context.Context, s Store, keys *encryption.FileKeys) (Catalog, []Unreadable, error) {
	scheduled, others, err := listNames(ctx, s, "")
	if err != nil {
		return nil, nil, err
	}
	found, unreadable := readHeaders(ctx, s, keys, others)
	return newCatalog(append(scheduled, found...)), unreadable, ctx.Err()
}

// listNames lists the files with a prefix, and describes the scheduled ones from their names.
func listNames(ctx context.Context, s Store, prefix string) (scheduled, others []Info, err error) {
	files, err := s.List(ctx, prefix)
	scheduled = files[:0]
	for _, f := range files {
		if f.parseName() {
			scheduled = append(scheduled, f)
		} else {
			others = append(others, f)
		}
	}
	return scheduled, others, err
}

// maxListed bounds the files that a listing opens.
const maxListed = 10_000

// readHeaders fills in the Header of each file. It leaves out files that were removed, and files
// that have neither the content nor the extension of a backup.
func readHeaders(ctx context.Context, s Store, keys *encryption.FileKeys, files []Info) (found []Info, unreadable []Unreadable) {
	if len(files) > maxListed {
		unreadable = append(unreadable, Unreadable{s.String(), fmt.Sprintf("it has %d files, but a listing reads at most %d", len(files), maxListed)})
		files = files[:maxListed]
	}
	for _, f := range files {
		var err error
		switch f.Header, err = readHeader(ctx, s, keys, f.Name); {
		case err == nil:
			found = append(found, f)
		case errors.Is(err, ErrNotFound): // removed in the meantime
		case !errors.Is(err, snapshot.ErrNotSnapshot) || strings.HasSuffix(f.Name, extension):
			unreadable = append(unreadable, Unreadable{s.String() + "/" + f.Name, err.Error()})
		}
	}
	return found, unreadable
}

func readHeader(ctx context.Context, s Store, keys *encryption.FileKeys, name string) (snapshot.Header, error) {
	f, err := s.Open(ctx, name)
	if err != nil {
		return snapshot.Header{}, err
	}
	defer f.Close()
	r, err := newReader(ctx, f, keys)
	if err != nil {
		return snapshot.Header{}, err
	}
	return r.Header(), nil
}
