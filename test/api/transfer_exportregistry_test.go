package api_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/service"
)

func TestImportOfAServiceWithManyInstances(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	instances := make([]string, command.MaxOps+1)
	for i := range instances {
		instances[i] = fmt.Sprintf(`{"id":"%d","address":"h","port":1}`, i)
	}
	s.Post("/import", `{"services":{"web":{"instances":[`+strings.Join(instances, ",")+`]}}}`).Want(200)
	require.Len(t, s.Get("/services/web").Object()["instances"], len(instances))
}

func TestTheErrorOfAnImportCountsItsNodes(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	require.EqualValues(t, 1, s.Post("/import", `{"nodes":{"a":{"address":"h"},"b":1}}`).Want(400).Uint("nodes"))
}

func TestAnImportRefusesRedactedChecks(t *testing.T) {
	t.Parallel()
	for _, r := range []struct{ method, target, body string }{
		{"PUT", "/services/web", `{"address":"h","port":1,"checks":[{"http":"http://h/?key=secret"}]}`},
		{
			"POST", "/import",
			`{"services":{"web":{"instances":[{"address":"h","port":1,"checks":[{"http":"http://h/",` +
				`"headers":{"A":["secret"]}}]}]}}}`,
		},
		{"PUT", "/checks/disk", `{"http":"http://secret@h/"}`},
	} {
		s := apitest.StartMember(t, service.Config{ACL: true})
		owner, _ := s.Node.Token(t, `{"services":{"":"write"},"checks":"write","data":"write"}`, 0)
		reader, _ := s.Node.Token(t, `{"services":{"":"read"},"checks":"read"}`, 0)
		export := func(secret string) string {
			return string(s.Get("/export", "Authorization", "Bearer "+secret).Want(200).Body)
		}
		s.PutAll([]string{`/services/db {"address":"h","port":1,"checks":[{"http":"http://h/"}]}`}, "Authorization",
			"Bearer "+owner)
		s.Post("/import", export(reader), "Authorization", "Bearer "+owner).Want(200) // it omits nothing

		s.Do(r.method, r.target, r.body, "Authorization", "Bearer "+owner).Want(200)
		refusal := s.Post("/import", export(reader), "Authorization", "Bearer "+owner).Want(400, "bad_request")
		require.Contains(t, refusal.String("error"), "export again with checks: write")
		require.Contains(t, export(owner), "secret")
	}
}

// The level of data is independent of the rules for keys.
func TestDataPermissionsCoverAllKeys(t *testing.T) {
	t.Parallel()
	s := apitest.StartMember(t, service.Config{ACL: true})
	writer, _ := s.Node.Token(t, `{"data":"write","keys":{"":"deny"},"services":{"":"deny"}}`, 0)
	reader, _ := s.Node.Token(t, `{"data":"read","keys":{"":"deny"}}`, 0)
	document := `{"kv":{"secret/a":"1"},"services":{"web":{"address":"h","port":1}}}`
	s.Post("/import", document, "X-Konsul-Token", reader).Want(403, "forbidden")
	imported := s.Post("/import", document, "X-Konsul-Token", writer).Want(200)
	require.EqualValues(t, 2, imported.Uint("kv")+imported.Uint("services"))

	records, err := snapshot.NewReader(bytes.NewReader(s.Get("/snapshot", "X-Konsul-Token", reader).Want(200).Body))
	require.NoError(t, err)
	for found := false; !found; {
		r, err := records.Next()
		require.NoError(t, err, "the backup does not have the key")
		found = bytes.HasSuffix(r.Key, []byte("secret/a"))
	}
}
