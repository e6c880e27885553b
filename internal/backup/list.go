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
	// Header lacks the counts and the format if it was taken from the name.
	Header snapshot.Header
	// revision changes when the file is overwritten: it is an ETag or a modification time.
	revision string
	// atStop is set for a backup of SaveLast. It has no marker of its own, because a cluster that
	// stops cannot write one. So a copy of the cluster could take it for one of its own states, and
	// no increment may continue it.
	atStop bool
}

// TimeLayout formats the time of a backup without loss.
const TimeLayout = "2006-01-02T15:04:05.000Z07:00"

// Time returns the time of the state in the backup, in UTC, with the precision of TimeLayout.
func (i Info) Time() time.Time {
	return time.Unix(0, i.Header.CreatedAt).UTC().Truncate(time.Millisecond)
}

func (i Info) full() bool { return i.Header.Since == 0 }

func (i Info) continuable() bool { return !i.atStop }

// The time in the name of a scheduled backup, and the prefixes that select a day and an hour.
const (
	scheduledDay  = "20060102"
	scheduledHour = scheduledDay + "T15"
	scheduledTime = scheduledHour + "0405.000Z"
)

// scheduledPattern matches konsul-CLUSTER-TIME-INDEX-MARKER-full.snap. An increment has
// since-INDEX-MARKER in place of full.
var scheduledPattern = regexp.MustCompile(`^konsul-(.+)-(\d{8}T\d{6}\.\d{3}Z)-(\d+)-([0-9a-f]+)` +
	`-(?:full|since-(\d+)-([0-9a-f]+))` +
	`(?:-timeline-([0-9a-f]+))?(-stop)?\.snap$`)

// clusterPrefix begins the names of a cluster's scheduled backups.
func clusterPrefix(cluster string) string { return scheduledPrefix + url.PathEscape(cluster) + "-" }

// scheduledName returns a name from which a listing can build chains.
func (i Info) scheduledName() string {
	h := i.Header
	kind := "full"
	if !i.full() {
		kind = fmt.Sprintf("since-%d-%x", h.Since, h.SinceMarker)
	}
	if h.Timeline != 0 {
		kind += fmt.Sprintf("-timeline-%x", h.Timeline)
	}
	if i.atStop {
		kind += "-stop"
	}
	return fmt.Sprintf("%s%s-%d-%x-%s%s",
		clusterPrefix(h.ClusterID), i.Time().Format(scheduledTime), h.Index, h.Marker, kind, extension)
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
	marker, err4 := strconv.ParseUint(m[4], 16, 64)
	since, err5 := strconv.ParseUint(cmp.Or(m[5], "0"), 10, 64)
	sinceMarker, err6 := strconv.ParseUint(cmp.Or(m[6], "0"), 16, 64)
	timeline, err7 := strconv.ParseUint(cmp.Or(m[7], "0"), 16, 32)
	if cmp.Or(err1, err2, err3, err4, err5, err6, err7) != nil {
		return false
	}
	i.Header = snapshot.Header{
		ClusterID: cluster, Timeline: uint32(timeline), CreatedAt: at.UnixNano(), //nolint:forbidigo // a date
		Index: index, Marker: snapshot.Marker(marker), Since: since, SinceMarker: snapshot.Marker(sinceMarker),
	}
	i.atStop = m[8] != ""
	return true
}

// HasExtension reports whether a name ends like that of a backup.
func HasExtension(name string) bool { return strings.HasSuffix(name, extension) }

// HasMagic reports whether b begins like a backup, which may be encrypted. Files that other
// programs have encrypted with age do not count.
func HasMagic(b []byte) bool { return snapshot.HasMagic(b) || encryption.KeyIDOf(b) != "" }

// Unreadable is a file that looks like a backup, but whose header cannot be read.
type Unreadable struct {
	Path  string `json:"path"`
	Error string `json:"error"`
}

// List describes the backups in the directory from their headers, the oldest first. It leaves out
// scheduled increments, of which there are thousands: Catalog.Ranges summarizes them.
func (d *Dir) List(ctx context.Context) ([]Info, []Unreadable, error) {
	files, err := dirStore{d}.walk(ctx, "", true)
	if err != nil {
		return nil, nil, err
	}
	files = slices.DeleteFunc(files, func(i Info) bool { return i.parseName() && !i.full() })
	found, unreadable := readHeaders(ctx, dirStore{d}, d.keys, files)
	slices.SortStableFunc(found, func(a, b Info) int { return cmp.Compare(a.Header.CreatedAt, b.Header.CreatedAt) })
	return found, unreadable, ctx.Err()
}

// Scan finds the backups of a source: the files in its directory, and those that a schedule has
// saved for it. Other directories below it may belong to other clusters, so Scan ignores them. It
// opens only the files that no schedule has named.
func Scan(ctx context.Context, s Store, keys *encryption.FileKeys) (Catalog, []Unreadable, error) {
	var scheduled, others []Info
	for _, prefix := range []string{"", scheduledPrefix} {
		named, unnamed, err := listNames(ctx, s, prefix)
		if err != nil {
			return nil, nil, err
		}
		scheduled = append(scheduled, named...)
		others = append(others, unnamed...)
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
func readHeaders(
	ctx context.Context, s Store, keys *encryption.FileKeys, files []Info,
) (found []Info, unreadable []Unreadable) {
	if len(files) > maxListed {
		unreadable = append(unreadable, Unreadable{
			Path:  s.String(),
			Error: fmt.Sprintf("it has %d files, but a listing reads at most %d", len(files), maxListed),
		})
		files = files[:maxListed]
	}
	for _, f := range files {
		var err error
		f.Header, err = readHeader(ctx, s, keys, f.Name)
		switch {
		case err == nil:
			found = append(found, f)
		case errors.Is(err, ErrNotFound): // removed in the meantime
		case !errors.Is(err, snapshot.ErrNotSnapshot) || HasExtension(f.Name):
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
