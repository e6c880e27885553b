package api_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// test/e2e/docs follows the whole guide, but cannot lose the result of a write on purpose.
func TestTheSearchOfTheLeakGuideFindsEveryWrite(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("the guide needs jq")
	}
	guide, err := os.ReadFile("../../docs/audit.md")
	require.NoError(t, err)
	search := regexp.MustCompile(`jq -c '(select\(\.name .*)' audit\.log`).FindSubmatch(guide)
	require.NotNil(t, search)

	path := filepath.Join(t.TempDir(), "audit.log")
	log, local := frontendtest.OpenAudit(path, true), apitest.NewLocal(t)
	node := &apitest.Node{Node: local}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true, Audit: log}}, node, nil)
	root := frontendtest.HeaderOfToken(s.Post("/acl/bootstrap", ""))
	thief := frontendtest.HeaderOfToken(s.Post("/acl/tokens", `{"name":"shop","policies":["management"]}`, root...))

	// These names are too long for the line of their request.
	puts := func(folder string) string {
		var ops []string
		for i := range 20 {
			ops = append(ops, fmt.Sprintf(`{"op":"set","key":"%s/%0100d","value":"x"}`, folder, i))
		}
		return "[" + strings.Join(ops, ",") + "]"
	}
	s.Post("/txn", `{"then":`+puts("then")+`}`, thief...).Want(200)
	s.Post("/txn", `{"compare":[{"key":"missing","target":"value","op":"=","value":"x"}],"else":`+puts("else")+`}`,
		thief...).Want(200)
	node.ApplyFunc = func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
		local.Apply(ctx, p)
		return nil, raftstore.ErrOutcomeUnknown
	}
	s.Put("/kv/unanswered", "x", thief...).Want(504)
	written := s.Get("/kv", root...).Object()["keys"].([]any)
	require.Len(t, written, 41)
	s.HTTP.Close()
	log.Close()

	found, err := exec.CommandContext(t.Context(), "jq", "-c", string(search[1]), path).CombinedOutput()
	require.NoError(t, err, "%s", found)
	for _, key := range written {
		require.Contains(t, string(found), key)
	}
}
