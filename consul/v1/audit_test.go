package v1_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestTheAuditLogHasTheDownloadOfASnapshot(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	log := frontendtest.OpenAudit(path, true)
	t.Cleanup(log.Close)
	s := frontendtest.StartManaged(t, service.Config{Audit: log}, frontendV1)
	shop := frontendtest.HeaderOfToken(s.Post("/acl/tokens",
		`{"id":"t1","name":"shop","policies":["management"]}`, s.Root...))
	s.Get("/v1/snapshot", shop...).Want(200)
	_, text := frontendtest.AuditLines(t, path, 4) // two tokens, and the start and the end of the download
	const line = `"token":"t1","name":"shop","client":"127.0.0.1","method":"GET","route":"/v1/snapshot"`
	require.Contains(t, text, line+"}")
	require.Contains(t, text, line+`,"status":200`)
}

func TestARefusedCheckOfTheNodeIsAuditedWithItsID(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	log := frontendtest.OpenAudit(path, false)
	t.Cleanup(log.Close)
	s := startMember(t, service.Config{ACL: true, Audit: log})
	secret, _ := s.Node.Token(t, `{"services":{"web":"write"}}`, 0)
	s.Put("/v1/agent/check/register", `{"Name":"disk","TTL":"1m"}`, "X-Consul-Token", secret)
	if _, text := frontendtest.AuditLines(t, path, 1); !strings.Contains(text, `"what":["disk"],"status":403`) {
		t.Error(text)
	}
}

func TestAnEmptyListOfV1IsAuditedAsRefused(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	log := frontendtest.OpenAudit(path, false)
	t.Cleanup(log.Close)
	startMember(t, service.Config{ACL: true, Audit: log}).Get("/v1/catalog/services").Want(200)
	testkit.Until(t, "the line in the audit log", func() bool {
		text, _ := os.ReadFile(path)
		return bytes.Contains(text, []byte(`"route":"/v1/catalog/services"`))
	})
}

func TestPaddingKeepsNoChangeOutOfTheAuditLogInV1(t *testing.T) {
	frontendtest.PaddingKeepsNoChangeOutOfTheAuditLog(t, []frontendtest.Padded{
		{
			Method: "PUT",
			Target: "/v1/txn",
			Body:   `[{"KV":{"Verb":"delete","Key":"PAD"}},{"KV":{"Verb":"set","Key":"goal"}}]`,
			Want:   `"goal"`,
		},
		{
			Method: "PUT",
			Target: "/v1/txn",
			Body:   `[{"Check":{"Verb":"set","Check":{"Node":"one","CheckID":"` + strings.Repeat(`\"`, 512) + `"}}}]`,
			Want:   `\\""\]`,
		},
	}, frontendV1)
}
