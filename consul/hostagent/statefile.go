package hostagent

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/google/uuid" // the standard library has no name-based UUIDs
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

const (
	fileName   = "host.json"
	lockName   = "host.lock"
	fileFormat = 1
	// maxDowntime is the longest stop after which the saved statuses still count. After a longer
	// one, such as a reboot, the services may be gone.
	maxDowntime = 30 * time.Second
)

// saved is the content of the file.
type saved struct {
	// Seed is random. The id of the node derives from it and the name, so that a renamed copy of a
	// machine has another id.
	Seed       uuid.UUID `json:"seed"`
	Datacenter string    `json:"datacenter"`
	DNSDomain  string    `json:"dns_domain,omitempty"`
	// NeedsTokens is set if the servers required tokens when they were last asked.
	NeedsTokens bool          `json:"needs_tokens"`
	Records     []savedRecord `json:"records"`
}

// savedRecord has an instance or a check in protobuf.
type savedRecord struct {
	Instance []byte `json:"instance,omitempty"`
	Check    []byte `json:"check,omitempty"`
	source
}

// stateFile is the file host.json in a locked directory. Its modification time is the last time
// at which the agent ran.
type stateFile struct {
	path        string
	lock        io.Closer
	found       bool // the file existed at the start
	seed        uuid.UUID
	datacenter  atomic.Pointer[string]
	needsTokens atomic.Bool
	// dnsDomain is that of the servers, and savedDomain that in the file. It is saved so that an
	// agent that starts without servers does not send the names of services to its recursors.
	dnsDomain   atomic.Pointer[string]
	savedDomain string
}

// openStore loads the store of a node from a directory, and sets the UUID of the node.
func openStore(dir string, node *record.Node) (_ *store, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f := &stateFile{path: filepath.Join(dir, fileName)}
	if err := filesys.CheckUser(f.path); err != nil {
		return nil, err
	}
	f.lock, err = filesys.Lock(filepath.Join(dir, lockName))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.lock.Close())
		}
	}()
	content := saved{Seed: uuid.New(), Datacenter: "dc1"}
	f.found, err = statefile.Read(f.path, fileFormat, &content)
	if err != nil {
		return nil, err
	}
	f.seed = content.Seed
	f.datacenter.Store(&content.Datacenter)
	f.dnsDomain.Store(&content.DNSDomain)
	f.savedDomain = content.DNSDomain
	f.needsTokens.Store(content.NeedsTokens)
	node.Uuid = uuid.NewSHA1(f.seed, []byte(keys.Fold(node.Name))).String()

	s := &store{node: node, file: f, since: map[checkKey]time.Time{}}
	info, statErr := os.Stat(f.path)
	outdated := statErr == nil && time.Since(info.ModTime()).Abs() > maxDowntime
	if outdated { // save the discarded statuses at once
		s.unsaved = time.Now().Add(-saveAfter)
	}
	d := emptyDraft(node)
	for _, r := range content.Records {
		if err := d.load(r, outdated); err != nil {
			return nil, fmt.Errorf("%s: %w: %w", f.path, statefile.ErrDamaged, err)
		}
	}
	s.used = usageOf(s.records(d.State), d.sources)
	s.sources.Store(&d.sources)
	s.publish(d.Draft)
	return s, nil
}

// load adds a saved record, with the results of its checks unless they are outdated.
func (d *draft) load(r savedRecord, outdated bool) error {
	in, check := new(record.Service), new(record.Check)
	if err := cmp.Or(proto.Unmarshal(r.Instance, in), proto.Unmarshal(r.Check, check)); err != nil {
		return err
	}
	if outdated {
		discardResults(check)
		discardResults(in.Checks...)
	}
	if r.Instance == nil {
		d.SetNodeCheck(d.node.Id, check)
		d.sources[checkRef(check.Id)] = r.source
		return nil
	}
	registry.Place(in, d.node) // the host may have another name or address now
	d.SetInstance(in)
	d.sources[instanceRef(in.Id)] = r.source
	return nil
}

// discardResults makes checks critical until their next result. Passive checks get no next result.
func discardResults(checks ...*record.Check) {
	for _, check := range checks {
		if check.Kind != record.Check_PASSIVE {
			check.Status = record.Status_CRITICAL
			check.Output = ""
		}
	}
}

// save replaces the file.
func (f *stateFile) save(records map[ref]proto.Message, sources map[ref]source) error {
	content := saved{Seed: f.seed, Datacenter: *f.datacenter.Load(), NeedsTokens: f.needsTokens.Load()}
	content.DNSDomain = *f.dnsDomain.Load()
	for of, m := range records {
		b, err := proto.Marshal(m)
		if err != nil {
			return err
		}
		r := savedRecord{source: sources[of]}
		if of.check {
			r.Check = b
		} else {
			r.Instance = b
		}
		content.Records = append(content.Records, r)
	}
	if err := statefile.Write(f.path, fileFormat, content); err != nil {
		return err
	}
	f.savedDomain = content.DNSDomain
	return nil
}

// touch records that the agent runs. After a failure the next start only discards the statuses.
func (f *stateFile) touch() { _ = os.Chtimes(f.path, time.Time{}, time.Now()) }

// close saves the newest statuses and unlocks the directory.
func (s *store) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.commit(s.next()), s.file.lock.Close())
}
