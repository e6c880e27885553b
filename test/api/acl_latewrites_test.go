package api_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/restore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

// follower is a node whose tokens can be behind the log. It catches up with a linearizable read.
type follower struct {
	*apitest.Local
	old atomic.Pointer[acl.State]
	// beforeEntry is called once, before the next entry or the last one of a restore.
	beforeEntry atomic.Pointer[func()]
}

// lag keeps the present tokens until the node catches up.
func (f *follower) lag() {
	state, _ := f.Local.ACL()
	f.old.Store(state)
}

func (f *follower) ACL() (*acl.State, <-chan struct{}) {
	if old := f.old.Load(); old != nil {
		return old, nil
	}
	return f.Local.ACL()
}

func (f *follower) View(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
	if o.Consistency == raftstore.Linearizable {
		f.old.Store(nil)
	}
	return f.Local.View(ctx, o)
}

func (f *follower) ReadLock(ctx context.Context, c raftstore.Consistency, key []byte, session string) (fsm.LockState, error) {
	if c == raftstore.Linearizable {
		f.old.Store(nil)
	}
	return f.Local.ReadLock(ctx, c, key, session)
}

func (f *follower) Backup(ctx context.Context, w io.Writer, o raftstore.BackupOptions) (snapshot.Header, snapshot.Footer, error) {
	f.old.Store(nil)
	return f.Local.Backup(ctx, w, o)
}

func (f *follower) Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
	if step, ok := p.Command.(*command.Restore); !ok || step.Step == command.Restore_COMMIT {
		if before := f.beforeEntry.Swap(nil); before != nil {
			f.lag()
			(*before)()
		}
	}
	return f.Local.Apply(ctx, p)
}

func (f *follower) Restore(ctx context.Context, src snapshot.Source, o raftstore.RestoreOptions) (uint64, error) {
	return restore.Propose(ctx, src, o, apitest.LocalID, func(ctx context.Context, m proto.Message, by *acl.Identity, owner fair.Owner) (*command.Result, error) {
		return f.Apply(ctx, raftstore.Proposal{Command: m, By: by, Owner: owner})
	})
}

const everything = `{"keys":{"":"write"},"services":{"":"write"},"events":{"":"write"},"sessions":"write","checks":"write","cluster":"write","data":"write","acl":"write"}`

// startFollower returns a follower with a key, a service, and a key that the first session holds.
func startFollower(t *testing.T) (f *follower, s *apitest.Server, sessions [2]string) {
	t.Helper()
	dir, err := backup.New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	f = &follower{Local: apitest.NewLocal(t)}
	console := func(svc *service.Service) api.Surface { return ui.New(svc).Surface() }
	s = apitest.Start(t, apitest.Config{
		Service:  service.Config{ACL: true, Backups: backups.Config{Dir: dir}},
		Surfaces: []apitest.Surface{console, apitest.V1},
	}, f, nil)
	f.SetPolicy(t, acl.Anonymous, everything)
	for i := range sessions {
		sessions[i] = fmt.Sprintf("00000000-0000-0000-0000-00000000000%d", i)
		f.Apply0(&command.SessionCreate{Id: sessions[i], Ttl: int64(24 * time.Hour)}, command.Type_TYPE_SESSION_CREATE)
	}
	s.Put("/kv/a", "x").Want(200)
	s.Put("/kv/held?acquire="+sessions[0], "x").Want(200)
	s.Put("/v1/agent/service/register", `{"Name":"web"}`).Want(200)
	return f, s, sessions
}

// TestNoWriteIsAppliedAfterItsToken: the token is deleted after the node has authorized the write.
func TestNoWriteIsAppliedAfterItsToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, sessions := startFollower(t)
		var file bytes.Buffer
		if _, _, err := f.Backup(t.Context(), &file, raftstore.BackupOptions{}); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ method, target, body string }{
			{"PUT", "/kv/a", "y"},
			{"DELETE", "/kv?prefix=a", ""},
			{"POST", "/txn", `{"then":[{"op":"get","key":"a"}]}`},
			{"PUT", "/kv/free?acquire=" + sessions[1], "y"},
			{"PUT", "/kv/free?wait=1s&acquire=" + sessions[1], "y"},
			{"POST", "/acl/tokens", `{"policies":["management"]}`},
			{"POST", "/import", `{"kv":{"a":"y"}}`},
			{"POST", "/rollback?prefix=a&to=1", ""},
			{"POST", "/apply?prefix=a/", `{"items":{"a/k":""}}`},
			{"PUT", "/snapshot", file.String()},
			{"PUT", "/snapshot?with_acl=true", file.String()},
			{"PUT", "/v1/kv/a", "y"},
			{"PUT", "/v1/session/renew/" + sessions[0], ""},
			{"PUT", "/v1/session/destroy/" + sessions[0], ""},
			{"PUT", "/v1/agent/service/register", `{"Name":"db"}`},
			{"PUT", "/v1/agent/service/deregister/web", ""},
			{"PUT", "/v1/event/fire/e", ""},
		} {
			secret, id := f.Token(t, everything, 0)
			var deleted atomic.Uint64
			f.beforeEntry.Store(new(func() {
				deleted.Store(f.Apply0(&command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id}, command.Type_TYPE_ACL).Index)
			}))
			a := s.Do(c.method, c.target, c.body, "Authorization", "Bearer "+secret)
			if !strings.Contains(string(a.Body), acl.ErrUnknown.Error()) {
				t.Errorf("%s %s: %d %s", c.method, c.target, a.Status, a.Body)
			}
			// A restore removes its pieces, which is a change.
			if f.RestoreIndex() != 0 || (f.LastChange() != deleted.Load() && !strings.HasPrefix(c.target, "/snapshot")) {
				t.Errorf("%s %s: a change at %d, the deletion at %d", c.method, c.target, f.LastChange(), deleted.Load())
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
	})
}

// TestAWriteIsAuthorizedAgain: a policy changes, or the token expires, after the node has
// authorized the write.
func TestAWriteIsAuthorizedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, _ := startFollower(t)
		for i, c := range []struct {
			rules  string // "" = the token expires
			status int
		}{
			{`{"keys":{"":"write"},"checks":"write","sessions":"write"}`, 200},
			{`{"keys":{"":"write","other":"deny"},"checks":"write"}`, 200},
			{`{"keys":{"":"write","b":"read"},"checks":"write"}`, 403},
			{`{"keys":{"":"write"}}`, 503},
			{`{}`, 403},
			{"", 401},
		} {
			secret, id := f.Token(t, `{"keys":{"":"write"},"checks":"write"}`, time.Hour)
			f.beforeEntry.Store(new(func() {
				if c.rules == "" {
					f.Sleep(time.Hour)
				} else {
					f.SetPolicy(t, id, c.rules)
				}
			}))
			value := fmt.Sprint(i)
			s.Post("/batch/set", `{"items":{"a":"x","b":"`+value+`"}}`, "Authorization", "Bearer "+secret, "Idempotency-Key", "k").Want(c.status)
			if applied := s.Get("/kv/b").Want(200).String("value") == value; applied != (c.status == 200) {
				t.Errorf("%s: applied: %v", c.rules, applied)
			}
		}
		f.beforeEntry.Store(new(func() { f.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_POLICY, Id: acl.Anonymous}) }))
		s.Put("/kv/a", "y").Want(401, "unauthenticated")
	})
}

// The first instance is authorized with the old policy and waits in its chunk. The search for its
// node makes the follower catch up, so the second instance renews the identity.
func TestAnImportAuthorizesAWaitingInstanceAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, _ := startFollower(t)
		secret, id := f.Token(t, `{"data":"write","checks":"write"}`, 0)
		f.lag()
		f.SetPolicy(t, id, `{"data":"write"}`)
		document := `{"services":{"db":{"instances":[{"id":"1","node":"n","address":"a","port":1,"checks":[{"tcp":"b:1"}]},{"id":"2","address":"a","port":1}]}}}`
		s.Post("/import", document, "Authorization", "Bearer "+secret).Want(403, "forbidden")
		s.Get("/services/db").Want(404)
	})
}

// TestALaggingNodeRefusesADeletedToken has the requests that are no entries.
func TestALaggingNodeRefusesADeletedToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, sessions := startFollower(t)
		for _, c := range [][2]string{
			{"GET", "/kv/a"},
			{"GET", "/export"},
			{"GET", "/snapshot"},
			{"GET", "/acl/tokens"},
			{"GET", "/v1/catalog/services"},
			{"PUT", "/kv/held?acquire=" + sessions[1]},
			{"POST", "/backup"},
			{"POST", "/admin/compact"},
			{"POST", "/cluster/snapshot"},
			{"DELETE", "/cluster/leave/n"},
			{"DELETE", "/v1/operator/raft/peer?id=n"},
		} {
			secret, id := f.Token(t, everything, 0)
			f.lag()
			f.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
			if a := s.Do(c[0], c[1], "", "Authorization", "Bearer "+secret); !strings.Contains(string(a.Body), acl.ErrUnknown.Error()) {
				t.Errorf("%s %s: %d %.200q", c[0], c[1], a.Status, a.Body)
			}
		}
		f.lag()
		secret, _ := f.Token(t, everything, 0)
		s.Put("/kv/a", "a new token works at once", "Authorization", "Bearer "+secret).Want(200)
	})
}
