package ui

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

func TestLinksToMembersKeepHTTPSAndDoNotPassAProxy(t *testing.T) {
	members := apitest.SomeCluster()
	members.StatusFunc = func() wire.Status {
		return wire.Status{
			Peers: []wire.Peer{{ID: "n1", APIAddress: "a:1"}, {ID: "n2", APIAddress: "https://b:1"}, {ID: "n3"}},
		}
	}
	console := func(s *service.Service) api.Frontend { return New(s).Frontend() }
	s := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{console}}, apitest.NewLocal(t), members)
	secure := httptest.NewTLSServer(s.Server)
	defer secure.Close()
	links := func(client *http.Client, r *http.Request) []string {
		res, err := client.Do(r)
		require.NoError(t, err)
		defer res.Body.Close()
		page, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, res.StatusCode)
		return regexp.MustCompile(`http\S+/ui/`).FindAllString(string(page), -1)
	}
	r := s.Request(http.MethodGet, "/ui/", nil)
	assert.Equal(t, []string{"http://a:1/ui/", "https://b:1/ui/"}, links(s.HTTP.Client(), r))
	r.Host = "localhost:1"
	assert.Empty(t, links(s.HTTP.Client(), r))
	assert.Empty(t, links(s.HTTP.Client(), s.Request(http.MethodGet, "/ui/", nil, "X-Forwarded-For", "10.0.0.1")))
	r, err := http.NewRequest(http.MethodGet, secure.URL+"/ui/", nil)
	require.NoError(t, err)
	assert.Equal(t, []string{"https://b:1/ui/"}, links(secure.Client(), r))
}

func TestTheOverviewShowsTheHistoryOfEachMember(t *testing.T) {
	members := apitest.SomeCluster()
	members.StatusFunc = func() wire.Status {
		return wire.Status{Peers: []wire.Peer{
			{ID: "n1", HistorySeconds: 30 * 24 * 3600},
			{ID: "n2", HistorySeconds: 300, HistoryFetching: true},
			{ID: "n3", HistorySeconds: 600, HistoryQuietSeconds: 9 * 24 * 3600, HistoryShortened: true},
		}}
	}
	console := func(s *service.Service) api.Frontend { return New(s).Frontend() }
	s := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{console}}, apitest.NewLocal(t), members)
	text := tag.ReplaceAllString(string(s.Get("/ui/").Want(200).Body), "")
	assert.Regexp(t, `(?s)n1.*30 days ago\s+0 ms.*n2.*5 min ago fetching`, text)
	assert.Contains(t, text, "10 min ago, quiet changes 9 days ago shortened")
}

func TestANodeHasOneName(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	l.Apply0(&record.Node{Id: apitest.LocalID, Name: "alpha", Member: true}, command.Type_TYPE_NODE_SET)
	l.Apply0(&command.SessionCreate{Id: "s", Node: apitest.LocalID}, command.Type_TYPE_SESSION_CREATE)
	register(t, l, &record.Service{Name: "web", Id: "a", Node: apitest.LocalID})
	for _, target := range []string{
		"keys", "nodes", "sessions", "services/service?name=web", "services/instance?name=web&id=a",
	} {
		text := tag.ReplaceAllString(string(s.Get("/ui/"+target).Want(200).Body), " ")
		assert.Contains(t, text, "Node alpha.", target)
		assert.NotContains(t, text, apitest.LocalID, target)
	}
}

func TestTheOverviewNamesAHungDisk(t *testing.T) {
	overview := func(leader string, peers ...wire.Peer) string {
		members := apitest.SomeCluster()
		members.StatusFunc = func() wire.Status { return wire.Status{NodeID: "n1", LeaderID: leader, Peers: peers} }
		console := func(s *service.Service) api.Frontend { return New(s).Frontend() }
		s := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{console}}, apitest.NewLocal(t), members)
		return string(s.Get("/ui/").Want(200).Body)
	}
	up := func(id string) wire.Peer { return wire.Peer{ID: id, Voter: true, Healthy: true} }
	hung := func(id string) wire.Peer { return wire.Peer{ID: id, Voter: true, Healthy: true, Stalled: true} }

	page := overview("", hung("n1"), up("n2"), up("n3"))
	assert.Contains(t, page, "The disk of this node hangs")
	assert.NotContains(t, page, "Start a majority")
	assert.NotContains(t, page, "cluster recover")

	page = overview("n1", up("n1"), hung("n2"), up("n3"))
	assert.Contains(t, page, "The disk of node n2 hangs")
	assert.Contains(t, page, "The next failure")

	page = overview("n1", up("n1"), hung("n2"), hung("n3"))
	assert.Contains(t, page, "not a majority")
	assert.NotContains(t, page, "The next failure")
}

func TestTheOverviewDeniesNoLeaderThatAnotherNodeKnows(t *testing.T) {
	members := apitest.SomeCluster()
	members.StatusFunc = func() wire.Status {
		peers := []wire.Peer{{ID: "n1", Voter: true}, {ID: "n2", Voter: true, Healthy: true}}
		return wire.Status{NodeID: "n1", Peers: peers}
	}
	console := func(s *service.Service) api.Frontend { return New(s).Frontend() }
	s := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{console}}, apitest.NewLocal(t), members)
	page := string(s.Get("/ui/").Want(200).Body)
	assert.Contains(t, page, "This node knows no leader, but another node does")
	assert.NotContains(t, page, "There is no leader")
	assert.NotContains(t, page, "cluster recover")
}
