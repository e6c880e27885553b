package frontendtest

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/restore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

// Follower is a node whose tokens can be behind the log. It catches up with a linearizable read.
type Follower struct {
	*apitest.Local
	old atomic.Pointer[acl.State]
	// BeforeEntry is called once, before the next entry or the last one of a restore.
	BeforeEntry atomic.Pointer[func()]
}

// Lag keeps the present tokens until the node catches up.
func (f *Follower) Lag() {
	state, _ := f.Local.ACL()
	f.old.Store(state)
}

// ACL implements service.Node.
func (f *Follower) ACL() (*acl.State, <-chan struct{}) {
	if old := f.old.Load(); old != nil {
		return old, nil
	}
	return f.Local.ACL()
}

// View implements service.Node.
func (f *Follower) View(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
	if o.Consistency == raftstore.Linearizable {
		f.old.Store(nil)
	}
	return f.Local.View(ctx, o)
}

// ReadLock implements service.Node.
func (f *Follower) ReadLock(
	ctx context.Context, c raftstore.Consistency, key []byte, session string,
) (fsm.LockState, error) {
	if c == raftstore.Linearizable {
		f.old.Store(nil)
	}
	return f.Local.ReadLock(ctx, c, key, session)
}

// Backup implements service.Node.
func (f *Follower) Backup(
	ctx context.Context, w io.Writer, o raftstore.BackupOptions,
) (snapshot.Header, snapshot.Footer, error) {
	f.old.Store(nil)
	return f.Local.Backup(ctx, w, o)
}

// Apply implements service.Node.
func (f *Follower) Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
	if step, ok := p.Command.(*command.Restore); !ok || step.Step == command.Restore_COMMIT {
		if before := f.BeforeEntry.Swap(nil); before != nil {
			f.Lag()
			(*before)()
		}
	}
	return f.Local.Apply(ctx, p)
}

// Restore implements service.Node.
func (f *Follower) Restore(ctx context.Context, src snapshot.Source, o raftstore.RestoreOptions) (uint64, error) {
	return restore.Propose(ctx, src, o,
		apitest.LocalID, func(ctx context.Context, m proto.Message, c restore.Choices) (*command.Result, error) {
			return f.Apply(ctx, raftstore.Proposal{Command: m, By: c.By, StatedName: c.StatedName, Tenant: c.Tenant})
		})
}

// Everything are the rules of a token that may do everything.
const Everything = `{"keys":{"":"write"},"services":{"":"write"},"events":{"":"write"},` +
	`"sessions":"write","checks":"write","cluster":"write","data":"write","acl":"write"}`

// StartFollower serves a Follower with the key "a", and the key "held", which the first session
// holds. Anonymous callers may do everything.
func StartFollower(t *testing.T, frontends ...apitest.Frontend) (f *Follower, s *apitest.Server, sessions [2]string) {
	t.Helper()
	dir, err := backup.New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	f = &Follower{Local: apitest.NewLocal(t)}
	s = apitest.Start(t, apitest.Config{
		Service:   service.Config{ACL: true, Backups: backups.Config{Dir: dir}},
		Frontends: frontends,
	}, f, nil)
	f.SetPolicy(t, acl.Anonymous, Everything)
	for i := range sessions {
		sessions[i] = fmt.Sprintf("00000000-0000-0000-0000-00000000000%d", i)
		f.Apply0(&command.SessionCreate{Id: sessions[i], Ttl: int64(24 * time.Hour)}, command.Type_TYPE_SESSION_CREATE)
	}
	s.Put("/kv/a", "x").Want(200)
	s.Put("/kv/held?acquire="+sessions[0], "x").Want(200)
	return f, s, sessions
}

// NoWriteIsAppliedAfterItsToken deletes the token of each write after the node has authorized it.
// The write must fail and change nothing.
func NoWriteIsAppliedAfterItsToken(t *testing.T, f *Follower, s *apitest.Server, writes []Request) {
	t.Helper()
	for _, r := range writes {
		method, target, body := r[0], r[1], r[2]
		secret, id := f.Token(t, Everything, 0)
		var deleted atomic.Uint64
		f.BeforeEntry.Store(new(func() {
			deleted.Store(f.Apply0(&command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id}, command.Type_TYPE_ACL).Index)
		}))
		a := s.Do(method, target, body, "Authorization", "Bearer "+secret)
		if !strings.Contains(string(a.Body), acl.ErrUnknown.Error()) {
			t.Errorf("%s %s: %d %s", method, target, a.Status, a.Body)
		}
		// A restore removes its pieces, which is a change.
		if f.RestoreIndex() != 0 || (f.LastChange() != deleted.Load() && !strings.HasPrefix(target, "/snapshot")) {
			t.Errorf("%s %s: a change at %d, the deletion at %d", method, target, f.LastChange(), deleted.Load())
		}
	}
	v, err := f.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	if left, err := v.Restoring(); left != nil || err != nil {
		t.Errorf("the pieces of a restore are left: %v, %v", left, err)
	}
}

// LaggingNodeRefusesADeletedToken sends each request with a token whose deletion the node has not
// applied yet. It is for requests that propose no entry.
func LaggingNodeRefusesADeletedToken(t *testing.T, f *Follower, s *apitest.Server, requests []Request) {
	t.Helper()
	for _, c := range requests {
		secret, id := f.Token(t, Everything, 0)
		f.Lag()
		f.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
		a := s.Do(c[0], c[1], c[2], "Authorization", "Bearer "+secret)
		if !strings.Contains(string(a.Body), acl.ErrUnknown.Error()) {
			t.Errorf("%s %s: %d %.200q", c[0], c[1], a.Status, a.Body)
		}
	}
}
