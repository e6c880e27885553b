package api_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/admin"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// hotNode is a node whose history one stored key shortens.
type hotNode struct {
	service.Node
	key string
}

func (n hotNode) History() (mvcc.HistoryReport, error) {
	return mvcc.HistoryReport{HotKey: []byte(n.key), HeavyKey: []byte(n.key)}, nil
}

func TestHealthNamesAHotKeyOnlyToCallersWhoMayListIt(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	secret, _ := l.Token(t, `{"cluster":"read","keys":{"app/":"list"}}`, 0)
	const hidden = "a record (the node's log has its name)"
	for _, c := range []struct {
		cfg       service.Config
		key, want string
	}{
		{service.Config{}, "kv:app/x", `key \"app/x\"`},
		{service.Config{}, "sys:lease:svc:web/1", `instance \"web/1\"`},
		{service.Config{}, "sys:lease:ses:secret", "a session"},
		{service.Config{}, "sys:idem-share:secret", `internal record \"sys:idem-share:\"`},
		{service.Config{ACL: true}, "kv:app/x", `key \"app/x\"`},
		{service.Config{ACL: true}, "kv:other/x", hidden},
		{service.Config{ACL: true}, "svc:web/1", hidden},
		{service.Config{ACL: true, Admin: admin.Config{MetricsPublic: true}}, "kv:app/x", hidden},
	} {
		s := apitest.Start(t, apitest.Config{Service: c.cfg}, hotNode{l, c.key}, nil)
		health := s.Get("/health", "X-Konsul-Token", secret).Want(200)
		require.Equal(t, 2, strings.Count(string(health.Body), `"`+c.want+" has so many versions"), "%s", health.Body)
	}
}
