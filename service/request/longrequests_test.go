package request

import (
	"crypto/sha256"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service/permission"
)

// tokenNode is a node that has only tokens.
type tokenNode struct {
	Node
	mu      sync.Mutex
	state   *acl.State
	changed chan struct{}
}

func (*tokenNode) ClusterTime() int64 { return 1 }
func (*tokenNode) Readable() error    { return nil }
func (*tokenNode) Stalled() error     { return nil }

func (n *tokenNode) ACL() (*acl.State, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state, n.changed
}

// change returns when the review of the change is done.
func (n *tokenNode) change(fn func(acl.Editor)) {
	n.mu.Lock()
	edit := n.state.Edit()
	fn(edit)
	close(n.changed)
	n.state, n.changed = edit.State(), make(chan struct{})
	n.mu.Unlock()
	synctest.Wait()
}

// A change ends the requests that it concerns at once, and visits no others.
func TestAChangeReviewsOnlyItsRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := &tokenNode{state: acl.NewEditor().State(), changed: make(chan struct{})}
		l := &LongRequests{open: requestSet{{}: {}}, byToken: map[string]requestSet{}} // add starts no supervisor
		go l.review(t.Context(), &Backend{Gate: &Gate{cfg: Config{ACL: true}}, node: n})
		ended := map[string]bool{}
		for i := range 100 {
			id, policy := fmt.Sprint(i), fmt.Sprint("p", i/10)
			n.change(func(e acl.Editor) {
				if i%10 == 0 {
					e.SetPolicy(&acl.Policy{Name: policy, Rules: acl.Rules{Data: new(acl.Read)}, ModifyIndex: 1})
				}
				e.SetToken(&acl.Token{ID: id, Hash: sha256.Sum256([]byte(id)), Policies: []string{policy}})
			})
			c := &Caller{action: new(Action), origin: staleOrigin{}}
			c.who, c.revision, c.required = n.state.Of(id), n.state.Revision(), permission.On(acl.Data, acl.Read)
			l.enter(c, func(error) { ended[id] = true })
		}
		current := func() (count int) {
			synctest.Wait()
			for r := range l.All {
				if r.revision == n.state.Revision() {
					count++
				}
			}
			return count
		}

		n.change(func(e acl.Editor) { e.DeleteToken("0") })
		require.Equal(t, map[string]bool{"0": true}, ended)
		require.Zero(t, current())

		n.change(func(e acl.Editor) { e.SetPolicy(&acl.Policy{Name: "p5", ModifyIndex: 2}) })
		require.Len(t, ended, 11)
		require.Equal(t, 10, current())

		time.Sleep(ReviewEvery)
		require.Equal(t, 99, current())
		require.Len(t, ended, 11)

		n.change(func(e acl.Editor) {
			e.DeleteToken("1")
			e.SetToken(&acl.Token{ID: "same secret", Hash: sha256.Sum256([]byte("1")), Policies: []string{"p0"}})
		})
		require.False(t, ended["1"])
		n.change(func(e acl.Editor) { e.DeleteToken("same secret") })
		require.True(t, ended["1"])
	})
}

type staleOrigin struct{ Origin }

func (staleOrigin) Stale() bool { return true }
