package apitest

import (
	"net/http"
	"strings"
	"testing"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

// Member is the API of a member, and its node.
type Member struct {
	*Server
	Node *Local
}

// StartMember serves a Local that has the record of a member, with frontends beside the native one.
func StartMember(t *testing.T, cfg service.Config, frontends ...Frontend) *Member {
	t.Helper()
	s := &Member{Node: NewLocal(t)}
	s.Server = Start(t, Config{Service: cfg, Frontends: frontends}, s.Node, nil)
	s.SetLost(false)
	return s
}

// SetLost stores the record of this member, as the leader does.
func (s *Member) SetLost(lost bool) {
	node := &record.Node{Id: LocalID, Name: "one", Address: "10.0.0.1", Member: true, Lost: lost}
	s.Node.Apply0(node, command.Type_TYPE_NODE_SET)
}

// PutAll sends requests, each a target and a body with a space between them.
func (s *Member) PutAll(requests []string, header ...string) {
	for _, r := range requests {
		target, body, _ := strings.Cut(r, " ")
		s.Do(http.MethodPut, target, body, header...).Want(200)
	}
}
