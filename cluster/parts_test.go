package cluster

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore"
)

// These tests run the parts of a Manager alone, without Raft, a network or a disk.

// testEnv returns the env of node "a".
func testEnv(cfg Config) *env { return newEnv(cfg.withDefaults(&simStore{id: "a"})) }

// fakeAPIs has the status that each host responds with. Other hosts do not respond.
type fakeAPIs map[string]Status

func (f fakeAPIs) RoundTrip(r *http.Request) (*http.Response, error) {
	status, ok := f[r.URL.Host]
	if !ok {
		return nil, errLost
	}
	status.NewestFormat = logformat.First
	rec := httptest.NewRecorder()
	err := json.NewEncoder(rec).Encode(status)
	return rec.Result(), err
}

// fakePeers has the nodeInfo at each Raft address. Other addresses do not respond.
type fakePeers map[string]nodeInfo

func (f fakePeers) Call(ctx context.Context, _, addr string, _ uint16, body []byte) ([]byte, error) {
	info, ok := f[addr]
	if !ok {
		return nil, peer.ErrNotSent
	}
	return handler(func(context.Context, none) (nodeInfo, error) { return info, nil })(ctx, "a", body)
}

func TestFinderListsEachOtherNodeOnce(t *testing.T) {
	apis := fakeAPIs{"self": {NodeID: "a"}, "b1": {NodeID: "b"}, "b2": {NodeID: "b"}}
	f := newFinder(testEnv(Config{APIAddr: "nat", HTTP: apis}), nil)
	for _, c := range []struct {
		name               string
		addrs              []string
		nodes, unreachable int
	}{
		{"two addresses of one node", []string{"b1", "b2"}, 1, 0},
		{"this node", []string{"self", "b1"}, 1, 0},
		{"a node that is down", []string{"down", "b1"}, 1, 1},
		{"the advertised address does not respond", []string{"nat"}, 0, 0},
	} {
		got := f.discover(t.Context(), c.addrs)
		require.Len(t, got.nodes, c.nodes, c.name)
		require.Len(t, got.unreachable, c.unreachable, c.name)
	}
}

func TestFaultsOfJoinAddresses(t *testing.T) {
	apis := fakeAPIs{"own": {NodeID: "b", ClusterID: "x"}, "other": {NodeID: "c", ClusterID: "y"}}
	wrong := raftstore.ErrWrongCluster
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // ends the check after one round; fakeAPIs ignores it
	for _, c := range []struct {
		name         string
		join         []string
		before, want error
	}{
		{"another cluster", []string{"other"}, nil, wrong},
		{"one member of the own cluster is enough", []string{"other", "own"}, wrong, nil},
		{"no response causes no fault", []string{"down"}, nil, nil},
		{"no response ends no fault", []string{"down"}, wrong, wrong},
	} {
		e := testEnv(Config{Join: c.join, HTTP: apis})
		f := &faults{env: e, store: &simStore{clusterID: "x"}, finder: newFinder(e, nil), wrongCluster: c.before}
		f.checkJoinAddresses(ctx)
		require.ErrorIs(t, f.current(), c.want, c.name)
	}
}

func TestARefusalEndsWhenTheNodeHasState(t *testing.T) {
	store := &simStore{}
	f := &faults{env: testEnv(Config{}), store: store}
	f.reportRefusal(ErrNotAdmitted)
	require.ErrorIs(t, f.current(), ErrNotAdmitted)
	store.state = true
	require.NoError(t, f.current())
}

func TestBootstrapperCountsEveryNodeThatMayHaveVoted(t *testing.T) {
	b := &bootstrapper{env: testEnv(Config{BootstrapExpect: 3})}
	for _, c := range []struct {
		name                 string
		expects              []int // bootstrap_expect of the other nodes that respond
		candidates, majority int
	}{
		{"all expect the same number", []int{3, 3}, 2, 2},
		{"nodes that only join do not count", []int{3, 3, 0, 0}, 2, 2},
		{"nodes that expect another number count", []int{3, 3, 5, 5}, 2, 3},
	} {
		var found discovery
		for _, n := range c.expects {
			found.nodes = append(found.nodes, foundNode{status: Status{BootstrapExpect: n}})
		}
		got := b.candidates(found)
		require.Len(t, got.candidates, c.candidates, c.name)
		require.Equal(t, c.majority, got.majority, c.name)
	}
}

func TestRedirectorFollowsOnlyTheMemberItself(t *testing.T) {
	member := nodeInfo{Address: "new", Incarnation: "1"}
	for _, c := range []struct {
		name  string
		peers fakePeers
		want  bool
	}{
		{"it has moved", fakePeers{"new": member}, true},
		{"it still runs at the old address", fakePeers{"old": {}, "new": member}, false},
		{"no response", fakePeers{}, false},
		{"another directory", fakePeers{"new": {Address: "new", Incarnation: "2"}}, false},
		{"it advertises another address", fakePeers{"new": {Address: "third", Incarnation: "1"}}, false},
		{"it was removed", fakePeers{"new": {Address: "new", Incarnation: "1", Removed: true}}, false},
	} {
		e := testEnv(Config{})
		r := &redirector{env: e, poller: &poller{env: e, peers: c.peers}, moved: new(peer.Redirects)}
		r.redirect(t.Context(), raftstore.Server{ID: "b", Address: "old"}, "new", "1")
		_, got := r.moved.Get("b")
		require.Equal(t, c.want, got, c.name)
	}
}

func TestLeaderKeepsAMajorityOfAvailableVoters(t *testing.T) {
	servers := []raftstore.Server{
		{ID: "old", Address: "old", Voter: true},
		{ID: "b", Address: "b", Voter: true},
		{ID: "c", Address: "c", Voter: true},
	}
	for _, c := range []struct {
		name   string
		voters int
		peers  fakePeers
		want   error
	}{
		{"both others respond", 3, fakePeers{"b": {}, "c": {}}, nil},
		{"one is down", 3, fakePeers{"b": {}}, ErrWouldLoseQuorum},
		{"one has diverged", 3, fakePeers{"b": {}, "c": {Diverged: true}}, ErrWouldLoseQuorum},
		{"the disk of one hangs", 3, fakePeers{"b": {}, "c": {Stalled: true}}, ErrWouldLoseQuorum},
		{"one is far behind", 3, fakePeers{"b": {Applied: 9}, "c": {Stale: true}}, ErrWouldLoseQuorum},
		{"one has a full disk", 3, fakePeers{"old": {}, "b": {}, "c": {DiskFull: true}}, ErrWouldLoseQuorum},
		{"the leaving one is full too", 3, fakePeers{"old": {DiskFull: true}, "b": {}, "c": {DiskFull: true}}, nil},
		{"one is full, and the leaving one is down", 3, fakePeers{"b": {}, "c": {DiskFull: true}}, nil},
		{"there is no other", 1, nil, ErrLastVoter},
	} {
		e := testEnv(Config{})
		l := &leader{env: e, poller: &poller{env: e, peers: c.peers}}
		require.ErrorIs(t, l.checkQuorum(t.Context(), servers[0], servers[:c.voters]), c.want, c.name)
	}
}

func TestLeaderKeepsTheLastCopyOfTheHistory(t *testing.T) {
	servers := []raftstore.Server{
		{ID: "old", Address: "old", Voter: true},
		{ID: "b", Address: "b", Voter: true},
		{ID: "c", Address: "c", Voter: true},
	}
	fetching := nodeInfo{CopyUnfinished: true, HistoryFetching: true}
	stalled := nodeInfo{CopyUnfinished: true, QuietOldest: 50}
	for _, c := range []struct {
		name  string
		peers fakePeers
		want  error
	}{
		{"one has it", fakePeers{"b": {}, "c": fetching}, nil},
		{
			"both have thinned more",
			fakePeers{"old": {QuietOldest: 10}, "b": {QuietOldest: 50}, "c": {QuietOldest: 60}}, nil,
		},
		{"both copy it", fakePeers{"old": {}, "b": fetching, "c": fetching}, raftstore.ErrNotReady},
		{
			"it has older quiet changes", fakePeers{"old": {QuietOldest: 49}, "b": stalled, "c": stalled},
			raftstore.ErrNotReady,
		},
		{
			"it has only more busy changes",
			fakePeers{"old": {QuietOldest: 50, HistorySeconds: 9}, "b": stalled, "c": stalled}, nil,
		},
		{"it has diverged", fakePeers{"old": {Diverged: true}, "b": stalled, "c": stalled}, nil},
	} {
		e := testEnv(Config{})
		l := &leader{env: e, poller: &poller{env: e, peers: c.peers}}
		require.ErrorIs(t, l.checkQuorum(t.Context(), servers[0], servers), c.want, c.name)
	}
}
