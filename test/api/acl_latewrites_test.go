package api_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestNoWriteIsAppliedAfterItsToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, sessions := frontendtest.StartFollower(t)
		var file bytes.Buffer
		if _, _, err := f.Backup(t.Context(), &file, raftstore.BackupOptions{}); err != nil {
			t.Fatal(err)
		}
		frontendtest.NoWriteIsAppliedAfterItsToken(t, f, s, []frontendtest.Request{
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
		})
	})
}

// TestAWriteIsAuthorizedAgain: a policy changes, or the token expires, after the node has
// authorized the write.
func TestAWriteIsAuthorizedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, _ := frontendtest.StartFollower(t)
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
			f.BeforeEntry.Store(new(func() {
				if c.rules == "" {
					f.Sleep(time.Hour)
				} else {
					f.SetPolicy(t, id, c.rules)
				}
			}))
			value := fmt.Sprint(i)
			s.Post("/batch/set", `{"items":{"a":"x","b":"`+value+`"}}`, "Authorization",
				"Bearer "+secret, "Idempotency-Key", "k").Want(c.status)
			if applied := s.Get("/kv/b").Want(200).String("value") == value; applied != (c.status == 200) {
				t.Errorf("%s: applied: %v", c.rules, applied)
			}
		}
		f.BeforeEntry.Store(new(func() {
			f.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_POLICY, Id: acl.Anonymous})
		}))
		s.Put("/kv/a", "y").Want(401, "unauthenticated")
	})
}

// The first instance is authorized with the old policy and waits in its chunk. The search for its
// node makes the follower catch up, so the second instance renews the identity.
func TestAnImportAuthorizesAWaitingInstanceAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, _ := frontendtest.StartFollower(t)
		secret, id := f.Token(t, `{"data":"write","checks":"write"}`, 0)
		f.Lag()
		f.SetPolicy(t, id, `{"data":"write"}`)
		document := `{"services":{"db":{"instances":[{"id":"1","node":"n","address":"a","port":1,` +
			`"checks":[{"tcp":"b:1"}]},{"id":"2","address":"a","port":1}]}}}`
		s.Post("/import", document, "Authorization", "Bearer "+secret).Want(403, "forbidden")
		s.Get("/services/db").Want(404)
	})
}

func TestALaggingNodeRefusesADeletedToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, sessions := frontendtest.StartFollower(t)
		frontendtest.LaggingNodeRefusesADeletedToken(t, f, s, []frontendtest.Request{
			{"GET", "/kv/a"},
			{"GET", "/export"},
			{"GET", "/snapshot"},
			{"GET", "/acl/tokens"},
			{"PUT", "/kv/held?acquire=" + sessions[1]},
			{"POST", "/backup"},
			{"POST", "/admin/compact"},
			{"POST", "/cluster/snapshot"},
			{"DELETE", "/cluster/leave/n"},
		})
		f.Lag()
		secret, _ := f.Token(t, frontendtest.Everything, 0)
		s.Put("/kv/a", "a new token works at once", "Authorization", "Bearer "+secret).Want(200)
	})
}
