package api

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/encryption"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

// Backuper backs up and restores the state.
type Backuper interface {
	// Backup streams the state to w; o.Begin is called with the header before anything is written.
	Backup(ctx context.Context, w io.Writer, o raftstore.BackupOptions) (snapshot.Header, snapshot.Footer, error)
	// Restore replaces the cluster's state by src, and returns the index of the restored state.
	Restore(ctx context.Context, src snapshot.Source, o raftstore.RestoreOptions) (index uint64, err error)
	// Room returns an error if the disk of the data directory is too full for writes.
	Room() error
	// RoomFor returns an error if the disk has no room for a second state of this size.
	RoomFor(bytes uint64) error
}

// DataConfig configures backups. Without a Dir this node has no backup directory.
type DataConfig struct {
	Dir *backup.Dir
	// SpoolDir stores uploads until they are verified; default: the system's temporary directory.
	SpoolDir string
	// Timeout bounds one backup or restore. Default 1 h.
	Timeout time.Duration
}

// data is the server's state for backups, restores, exports and imports. Each kind has its own limit.
type data struct {
	DataConfig
	saving, restoring *places
	transfers         *places // exports and imports
}

// maxSaving bounds the concurrent backups: each of them prevents the compaction of the history.
const maxSaving = 4

func newData(cfg Config) data {
	d := data{cfg.Data, newPlaces(maxSaving, cfg), newPlaces(1, cfg), newPlaces(maxTransfers, cfg)}
	set(&d.Timeout, time.Hour)
	if d.SpoolDir == "" {
		d.SpoolDir = os.TempDir()
	}
	return d
}

var (
	errTooManyBackups = &failure{status: http.StatusTooManyRequests, code: "overloaded",
		text: "too many backups at the same time on this node", retryAfter: 5}
	errRestoring = &failure{status: http.StatusTooManyRequests, code: "overloaded",
		text: "another restore is in progress on this node", retryAfter: 5}
	errNoBackupDir = &failure{status: http.StatusNotFound, code: "not_found", text: "this node has no backup directory"}
)

// enter takes one of the places for long requests, and returns a context of waitContext with a timeout.
func (c *call) enter(p *places, busy error) (context.Context, func(), error) {
	if c.s.draining() {
		return nil, nil, errDraining
	}
	leave, ok := p.enter(c)
	if !ok {
		return nil, nil, busy
	}
	c.patient(c.s.data.Timeout)
	ctx, done := c.waitContext()
	ctx, cancel := context.WithTimeout(ctx, c.s.data.Timeout)
	return ctx, func() { cancel(); done(); leave() }, nil
}

func milliseconds(begin time.Time) int64 { return time.Since(begin).Milliseconds() }

// backupSave handles POST /backup.
func (c *call) backupSave() error {
	var body struct {
		Path      string `json:"path"`
		Since     uint64 `json:"since"`
		Stale     bool   `json:"stale"`
		Overwrite bool   `json:"overwrite"`
	}
	if err := c.adminBody(&body); err != nil {
		return err
	}
	dir := c.s.data.Dir
	if dir == nil {
		return errNoBackupDir
	}
	as := backup.Name{Replace: body.Overwrite}
	if body.Path != "" {
		var err error
		if as.Path, err = dir.Resolve(body.Path); err == nil {
			err = dir.CheckPlace(as)
		}
		if err != nil {
			return dataFailure(err)
		}
	}
	ctx, leave, err := c.enter(c.s.data.saving, errTooManyBackups)
	if err != nil {
		return err
	}
	defer leave()
	begin := time.Now()
	saved, err := dir.Save(func(w io.Writer) (snapshot.Header, snapshot.Footer, error) {
		return c.s.node.Backup(ctx, w, raftstore.BackupOptions{Since: body.Since, Stale: body.Stale})
	}, as)
	if err != nil {
		return dataFailure(cmp.Or(ended(ctx), err))
	}
	c.s.log.Info("backup saved", "request_id", c.id[0], "name", saved.Name, "index", saved.Header.Index, "since", body.Since, "bytes", saved.Footer.Size)
	return c.sendJSON(struct {
		Message  string `json:"message"`
		Path     string `json:"path"`
		Size     int64  `json:"size_bytes"`
		Duration int64  `json:"duration_ms"`
		backupFacts
		SHA256 string `json:"sha256"`
	}{"Backup completed successfully", dir.Shown(saved.Name), saved.Footer.Size, milliseconds(begin),
		factsOf(saved.Header), hex.EncodeToString(saved.Footer.Sum[:])})
}

// backupFacts has the contents of a backup's header.
type backupFacts struct {
	Index     uint64 `json:"index"`
	Since     uint64 `json:"since,omitempty"`
	ClusterID string `json:"cluster_id"`
	CreatedAt string `json:"created_at"`
	Keys      uint64 `json:"keys"`
	Services  uint64 `json:"services"`
}

func factsOf(h snapshot.Header) backupFacts {
	return backupFacts{h.Index, h.Since, h.ClusterID, time.Unix(0, h.CreatedAt).UTC().Format(time.RFC3339Nano), h.Keys, h.Services}
}

// backupList handles GET /backups.
func (c *call) backupList() error {
	if err := c.query.done(); err != nil {
		return err
	}
	dir := c.s.data.Dir
	if dir == nil {
		return errNoBackupDir
	}
	found, err := dir.List()
	if err != nil {
		return dataFailure(err)
	}
	type one struct {
		Path string `json:"path"`
		Size int64  `json:"size_bytes"`
		backupFacts
	}
	list := make([]one, len(found))
	for i, f := range found {
		list[i] = one{dir.Shown(f.Name), f.Size, factsOf(f.Header)}
	}
	return c.sendJSON(struct {
		Node    string `json:"node"`
		Backups []one  `json:"backups"`
	}{c.s.node.NodeID(), list})
}

// paths is a path, or a list of them.
type paths []string

// UnmarshalJSON implements json.Unmarshaler.
func (p *paths) UnmarshalJSON(b []byte) error {
	var one string
	if json.Unmarshal(b, &one) == nil {
		*p = paths{one}
		return nil
	}
	var list []string
	if err := json.Unmarshal(b, &list); err != nil {
		return errors.New("path must be a string or a list of strings")
	}
	*p = list
	return nil
}

// maxChain bounds the files of one restore.
const maxChain = 1000

// mayReplaceTokens is for a restore that brings tokens and policies. Like the routes that manage them, it
// needs a token also while other requests do not.
func (c *call) mayReplaceTokens(withACL bool) error {
	if !withACL {
		return nil
	}
	if err := c.identify(); err != nil {
		return err
	}
	return c.allows(on(acl.ACL, acl.Write))
}

// restoreFiles handles POST /restore.
func (c *call) restoreFiles() error {
	var body struct {
		Path    paths `json:"path"`
		WithACL bool  `json:"with_acl"`
	}
	if err := c.adminBody(&body); err != nil {
		return err
	}
	if err := c.mayReplaceTokens(body.WithACL); err != nil {
		return err
	}
	dir := c.s.data.Dir
	switch {
	case dir == nil:
		return errNoBackupDir
	case len(body.Path) == 0:
		return badRequest("path is missing: the backup to restore, or a list of a full one and its increments")
	case len(body.Path) > maxChain:
		return badRequest("%d paths, at most %d", len(body.Path), maxChain)
	}
	ctx, leave, err := c.enter(c.s.data.restoring, errRestoring)
	if err != nil {
		return err
	}
	defer leave()
	var files []backup.File
	defer func() {
		for _, f := range files {
			_ = f.(*os.File).Close() // it was only read
		}
	}()
	for _, path := range body.Path {
		f, err := dir.Open(path)
		if err != nil {
			return dataFailure(err)
		}
		files = append(files, f)
	}
	var shown any = body.Path
	if len(body.Path) == 1 {
		shown = body.Path[0]
	}
	done, err := c.restore(ctx, files, body.Path, raftstore.RestoreOptions{WithACL: body.WithACL})
	if err != nil {
		return err
	}
	done.Path = shown
	return c.sendJSON(done)
}

// snapshotPut handles PUT /snapshot: the body is one complete backup.
func (c *call) snapshotPut() error {
	withACL, err := c.query.flag("with_acl")
	if err == nil {
		err = cmp.Or(c.query.done(), c.mayReplaceTokens(withACL))
	}
	if err != nil {
		return err
	}
	done, err := c.restoreBody(withACL)
	if err != nil {
		return err
	}
	return c.sendJSON(done)
}

// restoreBody restores the backup in the body.
func (c *call) restoreBody(withACL bool) (*restored, error) {
	if enc := c.r.Header.Get("Content-Encoding"); enc != "" && enc != "identity" {
		return nil, unsupported("content encoding %q is not supported", enc)
	}
	ctx, leave, err := c.enter(c.s.data.restoring, errRestoring)
	if err != nil {
		return nil, err
	}
	defer leave()
	f, err := backup.Spool(c.s.data.SpoolDir, c.s.data.Dir.Keys(), &longBody{ctx, c}, c.s.node.Room)
	if err != nil {
		return nil, dataFailure(err)
	}
	defer f.Close()
	if err := c.authoriseAgain(); err != nil {
		return nil, err
	}
	if err := c.mayReplaceTokens(withACL); err != nil {
		return nil, err
	}
	return c.restore(ctx, []backup.File{f}, []string{"the uploaded backup"}, raftstore.RestoreOptions{WithACL: withACL})
}

// restored is the answer to a restore.
type restored struct {
	Message  string      `json:"message"`
	Path     any         `json:"path,omitempty"`
	Duration int64       `json:"duration_ms"`
	Index    uint64      `json:"index"`
	Backup   backupFacts `json:"backup"`
}

// restore verifies the complete files before it changes anything.
func (c *call) restore(ctx context.Context, files []backup.File, names []string, o raftstore.RestoreOptions) (*restored, error) {
	if err := c.mayWrite(); err != nil {
		return nil, err
	}
	if o.WithACL { // it may remove the token of the request, which must not end it half way
		client, cancel := c.clientContext()
		defer cancel(nil)
		timed, stop := context.WithTimeout(client, c.s.data.Timeout)
		defer stop()
		ctx = timed
	}
	begin := time.Now()
	chain, err := backup.NewChain(ctx, c.s.data.Dir.Keys(), files, names, c.s.node.RoomFor)
	if err != nil {
		return nil, dataFailure(err)
	}
	src, err := chain.Source(ctx, nil)
	if err != nil {
		return nil, dataFailure(err)
	}
	if err := c.mayReplaceTokens(o.WithACL); err != nil { // reading the files has taken a while
		return nil, err
	}
	c.s.log.Warn("restoring a backup", "request_id", c.id[0], "index", chain.Header.Index, "cluster_id", chain.Header.ClusterID, "files", len(files), "bytes", chain.Bytes)
	index, err := c.s.node.Restore(ctx, src, o)
	if err != nil {
		return nil, outcome(dataFailure(err))
	}
	c.s.log.Warn("backup restored", "request_id", c.id[0], "index", index, "took", time.Since(begin))
	return &restored{
		Message: "Restore completed successfully", Duration: milliseconds(begin), Index: index, Backup: factsOf(chain.Header),
	}, nil
}

// snapshotGet handles GET /snapshot.
func (c *call) snapshotGet() error {
	since, _, err := c.query.number("since")
	if err != nil {
		return err
	}
	level, _ := c.query.text("consistency")
	if level != "" && level != "linearizable" && level != "stale" {
		return badRequest("parameter consistency must be linearizable or stale")
	}
	if err := c.query.done(); err != nil {
		return err
	}
	return c.sendBackup(raftstore.BackupOptions{Since: since, Stale: level == "stale", Begin: c.beginSnapshot})
}

// sendBackup answers with a backup; o.Begin sends the header of the answer.
func (c *call) sendBackup(o raftstore.BackupOptions) error {
	if c.r.Method == http.MethodHead {
		return methodNotAllowed([]string{http.MethodGet, http.MethodPut})
	}
	ctx, leave, err := c.enter(c.s.data.saving, errTooManyBackups)
	if err != nil {
		return err
	}
	defer leave()
	_, _, err = c.s.node.Backup(ctx, &download{c}, o)
	if err != nil {
		return dataFailure(cmp.Or(ended(ctx), err))
	}
	return nil
}

func (c *call) beginSnapshot(h snapshot.Header) {
	leader, _, _ := c.s.node.Leader()
	c.describe(h.Index, leader)
	c.w.Header()["Content-Disposition"] = []string{`attachment; filename="` + backup.DefaultName(h) + `"`}
	c.w.Header()["X-Konsul-Since"] = []string{strconv.FormatUint(h.Since, 10)}
	c.begin(http.StatusOK, contentBytes)
}

// download writes the answer's body; each write has its own deadline.
type download struct{ c *call }

func (d *download) Write(p []byte) (int, error) {
	_ = http.NewResponseController(d.c.w).SetWriteDeadline(time.Now().Add(d.c.s.cfg.SendTimeout))
	n, err := d.c.w.Write(p)
	if err != nil {
		return n, fmt.Errorf("%w: %w", errClientGone, err)
	}
	return n, nil
}

// dataFailure turns errors about files into failures. It returns other errors as they are.
func dataFailure(err error) error {
	refuse := func(status int, code string) error { return &failure{status: status, code: code, text: err.Error()} }
	switch {
	case errors.As(err, new(*failure)), errors.Is(err, errClientGone):
		return err
	case errors.Is(err, backup.ErrBadPath):
		return refuse(http.StatusBadRequest, "bad_request")
	case errors.Is(err, backup.ErrExists):
		return &failure{status: http.StatusConflict, code: "exists", text: err.Error() + `; send "overwrite":true to replace it, or choose another path`}
	case errors.Is(err, backup.ErrNotFound):
		return refuse(http.StatusNotFound, "not_found")
	case errors.Is(err, snapshot.ErrNotSnapshot):
		return refuse(http.StatusBadRequest, "not_a_backup")
	case errors.Is(err, snapshot.ErrTooNew):
		return refuse(http.StatusBadRequest, "backup_too_new")
	case errors.Is(err, logformat.ErrTooOld):
		return refuse(http.StatusBadRequest, "backup_too_old")
	case errors.Is(err, encryption.ErrNoKey), errors.Is(err, encryption.ErrWrongKey):
		return refuse(http.StatusBadRequest, "backup_key")
	case errors.Is(err, snapshot.ErrCorrupt), errors.Is(err, encryption.ErrDamaged):
		return refuse(http.StatusBadRequest, "backup_corrupt")
	case errors.Is(err, snapshot.ErrChain):
		return refuse(http.StatusBadRequest, "backup_chain")
	case errors.Is(err, fs.ErrPermission):
		return refuse(http.StatusInternalServerError, "permission")
	}
	return err
}
