package ui

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestLinksToMembersKeepHTTPS(t *testing.T) {
	u := new(Console)
	assert.Equal(t, "http://h:1", u.urlOf(wire.Peer{APIAddress: "h:1"}, false))
	assert.Equal(t, "https://h:1", u.urlOf(wire.Peer{APIAddress: "https://h:1"}, true))
	assert.Empty(t, u.urlOf(wire.Peer{APIAddress: "h:1"}, true))
	assert.Empty(t, u.urlOf(wire.Peer{}, false))
}

func TestANodeHasOneName(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	l.Apply0(&record.Node{Id: apitest.LocalID, Name: "alpha", Member: true}, command.Type_TYPE_NODE_SET)
	l.Apply0(&command.SessionCreate{Id: "s", Node: apitest.LocalID}, command.Type_TYPE_SESSION_CREATE)
	register(t, l, &record.Service{Name: "web", Id: "a", Node: apitest.LocalID})
	for _, target := range []string{"keys", "nodes", "sessions", "services/service?name=web", "services/instance?name=web&id=a"} {
		text := tag.ReplaceAllString(string(s.Get("/ui/"+target).Want(200).Body), " ")
		assert.Contains(t, text, "Node alpha.", target)
		assert.NotContains(t, text, apitest.LocalID, target)
	}
}
