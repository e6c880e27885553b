package ui

import (
	"context"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/audit"
)

// serveWithTokens starts another process of a node.
func serveWithTokens(t *testing.T, node service.Node) *apitest.Server {
	t.Helper()
	console := func(s *service.Service) api.Frontend { return New(s).Frontend() }
	return apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, Frontends: []apitest.Frontend{console}},
		node, nil)
}

const writesKeys = `{"keys":{"":"write"}}`

func TestASignInIsValidOnEveryNodeUntilItEnds(t *testing.T) {
	type setup struct {
		s          *apitest.Server
		l          *apitest.Local
		id, cookie string
	}
	for name, end := range map[string]func(*testing.T, setup){
		"sign-out": func(_ *testing.T, x setup) { post(x.s, "/sign-out", "", "Cookie", x.cookie).Want(200) },
		"another sign-in": func(t *testing.T, x setup) {
			other, _ := x.l.Token(t, `{}`, 0)
			post(x.s, "/sign-in", "secret="+other, "Cookie", x.cookie).Want(200)
		},
		"deletion": func(t *testing.T, x setup) {
			x.l.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: x.id})
		},
		"rotation": func(t *testing.T, x setup) {
			secret, hash := acl.NewSecret()
			x.l.ChangeACL(t, &command.Acl{
				Step: command.Acl_ROTATE_TOKEN, Id: x.id, Sha256: hash[:], SignInKey: acl.SignInKey(secret),
			})
		},
		"expiry":   func(_ *testing.T, x setup) { x.l.Sleep(25 * time.Hour) },
		"12 hours": func(*testing.T, setup) { time.Sleep(12 * time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l := apitest.NewLocal(t)
				secret, id := l.Token(t, writesKeys, 24*time.Hour)
				first := serveWithTokens(t, l)
				cookie := cookieFor(t, first, secret)
				second := serveWithTokens(t, l)
				require.Equal(t, 401, post(second, "/sign-in", "secret=wrong", "Cookie", cookie).Status)
				require.Contains(t, source(second, "/ui/keys", "Cookie", cookie), "Sign out")

				end(t, setup{second, l, id, cookie})
				require.Equal(t, 401, first.Get("/ui/keys", "Cookie", cookie).Status)
				require.Equal(t, 401, post(first, "/keys/save", "key=k", "Cookie", cookie).Status)
				require.Equal(t, "You are signed out.", string(post(first, "/sign-out", "", "Cookie", cookie).Body))
			})
		})
	}
}

func TestASignOutChangesNothingElse(t *testing.T) {
	l := apitest.NewLocal(t)
	s := serveWithTokens(t, l)
	secret, _ := l.Token(t, writesKeys, 0)
	kept := cookieFor(t, s, secret)
	before := s.Get("/acl/self", "X-Konsul-Token", secret).Want(200).Body
	post(s, "/sign-out", "", "Cookie", cookieFor(t, s, secret)).Want(200)
	require.Equal(t, before, s.Get("/acl/self", "X-Konsul-Token", secret).Want(200).Body)
	s.Get("/ui/keys", "Cookie", kept).Want(200)

	_, sealed, _ := strings.Cut(kept, "=")
	require.Equal(t, 401, s.Get("/kv", "X-Konsul-Token", sealed).Status)
	require.Equal(t, 401, post(s, "/sign-in", "secret="+sealed).Status)
}

// lagging is a node that keeps its old tokens until it asks the leader.
type lagging struct {
	*apitest.Local
	old atomic.Pointer[acl.State]
}

func (n *lagging) ACL() (*acl.State, <-chan struct{}) {
	if old := n.old.Load(); old != nil {
		return old, nil
	}
	return n.Local.ACL()
}

func (n *lagging) View(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
	n.old.Store(nil)
	return n.Local.View(ctx, o)
}

func TestANodeThatLagsKnowsSignInsAndSignOuts(t *testing.T) {
	l := apitest.NewLocal(t)
	behind := &lagging{Local: l}
	leader, follower := serveWithTokens(t, l), serveWithTokens(t, behind)
	require.Equal(t, 401, follower.Get("/ui/keys").Status) // the leader has now confirmed its state
	behind.old.Store(l.StaleACL())
	secret, _ := l.Token(t, writesKeys, 0)
	cookie := cookieFor(t, leader, secret)
	follower.Get("/ui/keys", "Cookie", cookie).Want(200)

	signedIn := l.StaleACL()
	post(leader, "/sign-out", "", "Cookie", cookie).Want(200)
	behind.old.Store(signedIn)
	require.Equal(t, 401, follower.Get("/ui/keys", "Cookie", cookie).Status)
	behind.old.Store(signedIn)
	require.Equal(t, 401, post(follower, "/keys/delete?key=k&cas=0", "", "Cookie", cookie).Status)
}

// alone is a node of another cluster, which has no leader.
type alone struct{ *apitest.Local }

func (alone) ClusterID() string                  { return "other" }
func (alone) Leader() (id, addr string, ok bool) { return "", "", false }

func (alone) Apply(context.Context, raftstore.Proposal) (*command.Result, error) {
	return nil, raftstore.ErrNoLeader
}

func TestSigningInAndOutWithoutALeader(t *testing.T) {
	l := apitest.NewLocal(t)
	s := serveWithTokens(t, alone{l})
	secret, _ := l.Token(t, writesKeys, 0)
	cookie := cookieFor(t, s, secret)
	require.Contains(t, source(s, "/ui/keys", "Cookie", cookie), "no contact with a leader")

	out := post(s, "/sign-out", "", "Cookie", cookie).Want(200)
	require.Contains(t, out.Header.Get("Set-Cookie"), "Max-Age=0")
	require.Contains(t, string(out.Body), "may stay valid for up to 12 hours")
}

func TestASignInWithoutALeaderIsValidOnOtherNodesIfTheTokenHasItsKey(t *testing.T) {
	l := apitest.NewLocal(t)
	l.Apply0(&command.FormatRaise{Format: logformat.V7}, command.Type_TYPE_FORMAT_RAISE)
	first, second, withLeader := serveWithTokens(t, alone{l}), serveWithTokens(t, alone{l}), serveWithTokens(t, l)
	created := withLeader.Post("/acl/bootstrap", "").Want(201).String("secret")
	second.Get("/ui/keys", "Cookie", cookieFor(t, first, created)).Want(200)

	given, _ := l.Token(t, writesKeys, 0)
	require.Contains(t, string(post(first, "/sign-in", "secret="+given).Body), "on this node only")
	cookie := cookieFor(t, first, given)
	require.Equal(t, 401, second.Get("/ui/keys", "Cookie", cookie).Status)
	require.Contains(t, string(post(second, "/sign-out", "", "Cookie", cookie).Body), "may stay valid")

	require.Equal(t, "You are signed in.", string(post(withLeader, "/sign-in", "secret="+given).Body))
	second.Get("/ui/keys", "Cookie", cookie).Want(200)
}

func TestASignOutThatCannotBeAuditedRemovesTheCookie(t *testing.T) {
	l := apitest.NewLocal(t)
	secret, _ := l.Token(t, writesKeys, 0)
	cookie := cookieFor(t, serveWithTokens(t, l), secret)
	log := audit.Open(audit.Config{Path: filepath.Join(t.TempDir(), "missing", "audit.log"), Required: true})
	t.Cleanup(log.Close)
	testkit.Until(t, "the error of the audit log", func() bool { return log.Trouble() != nil })
	console := func(s *service.Service) api.Frontend { return New(s).Frontend() }
	cfg := apitest.Config{Service: service.Config{ACL: true, Audit: log}, Frontends: []apitest.Frontend{console}}

	out := post(apitest.Start(t, cfg, l, nil), "/sign-out", "", "Cookie", cookie)
	require.Equal(t, 503, out.Status)
	require.Contains(t, out.Header.Get("Set-Cookie"), "Max-Age=0")
}

// joining is a node that is in no cluster yet.
type joining struct{ alone }

func (joining) ClusterID() string { return "" }

func TestANodeWithoutAClusterConfirmsNoSignOut(t *testing.T) {
	l := apitest.NewLocal(t)
	secret, _ := l.Token(t, writesKeys, 0)
	cookie := cookieFor(t, serveWithTokens(t, l), secret)
	out := post(serveWithTokens(t, joining{alone{l}}), "/sign-out", "", "Cookie", cookie)
	require.Equal(t, 503, out.Status)
	require.Contains(t, string(out.Body), "sign out again")
}

// cutOff is a node that cannot ask a leader.
type cutOff struct{ alone }

func (cutOff) View(context.Context, raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
	return nil, raftstore.ReadInfo{}, raftstore.ErrNoLeader
}

// Without a leader, a node cannot tell a deleted token from one that it has not received yet.
func TestTheCookieOfADeletedTokenLeadsToASignInWithoutALeader(t *testing.T) {
	l := apitest.NewLocal(t)
	s := serveWithTokens(t, cutOff{alone{l}})
	secret, id := l.Token(t, writesKeys, 0)
	cookie := cookieFor(t, s, secret)
	l.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
	page := s.Get("/ui/keys", "Cookie", cookie)
	require.Equal(t, 503, page.Status)
	require.Contains(t, string(page.Body), `href="sign-in"`)

	other, _ := l.Token(t, writesKeys, 0)
	post(s, "/sign-in", "secret="+other, "Cookie", cookie).Want(200)
}

func TestTwoClustersHaveDifferentCookies(t *testing.T) {
	l := apitest.NewLocal(t)
	secret, _ := l.Token(t, `{}`, 0)
	one, _, _ := strings.Cut(cookieFor(t, serveWithTokens(t, l), secret), "=")
	other, _, _ := strings.Cut(cookieFor(t, serveWithTokens(t, alone{l}), secret), "=")
	require.NotEqual(t, one, other)
}

// slowBackups is a node whose backups never end.
type slowBackups struct {
	*apitest.Local
	begun chan struct{}
}

func (n slowBackups) Backup(
	ctx context.Context, _ io.Writer, _ raftstore.BackupOptions,
) (snapshot.Header, snapshot.Footer, error) {
	close(n.begun)
	<-ctx.Done()
	return snapshot.Header{}, snapshot.Footer{}, ctx.Err()
}

func TestASignOutOnAnotherNodeEndsADownload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		slow := slowBackups{l, make(chan struct{})}
		s, other := serveWithTokens(t, slow), serveWithTokens(t, l)
		secret, _ := l.Token(t, `{"data":"read"}`, 0)
		cookie := cookieFor(t, s, secret)
		status := make(chan int)
		go func() { status <- s.Get("/ui/backups/download", "Cookie", cookie).Status }()
		<-slow.begun
		post(other, "/sign-out", "", "Cookie", cookie).Want(200)
		require.Equal(t, http.StatusUnauthorized, <-status)
	})
}
