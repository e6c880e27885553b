package ui

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/audit"
	"github.com/neogan74/konsul/service/backups"
)

func TestAdministrativeFormsAreAuditedOnceWithASubject(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	log := audit.Open(audit.Config{Path: file, Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry()})
	dir, err := backup.New(t.TempDir())
	require.NoError(t, err)
	s, l, _ := serve(t, apitest.Config{
		Service: service.Config{ACL: true, Audit: log, Backups: backups.Config{Dir: dir}},
	})
	secret, id := l.Token(t, `{"acl":"write","data":"write"}`, 0)
	_, other := l.Token(t, `{}`, 0)
	cookie := cookieFor(t, s, secret)
	routes := []string{"/ui/sign-in"}
	send := func(target, form string) {
		post(s, target, form, "Cookie", cookie).Want(200)
		routes = append(routes, "/ui"+target)
	}
	send("/access/policy", "name=p&rules={}")
	send("/access/delete-policy", "id=p")
	send("/access/token", "policies=read-only")
	send("/access/delete-token", "id="+other)
	send("/backups/take", "")
	saved, _, err := dir.List(t.Context())
	require.NoError(t, err)
	send("/backups/restore", "path="+url.QueryEscape(dir.Shown(saved[0].Name)))
	s.HTTP.Close()
	log.Close()

	b, err := os.ReadFile(file)
	require.NoError(t, err)
	var audited []string
	for text := range strings.Lines(string(b)) {
		var line struct {
			Token, Route string
			What         []string
		}
		require.NoError(t, json.Unmarshal([]byte(text), &line))
		require.Equal(t, id, line.Token, text)
		if line.Route != "/ui/sign-in" {
			require.Len(t, line.What, 1, text)
		}
		audited = append(audited, line.Route)
	}
	require.ElementsMatch(t, routes, audited)
}

func TestCheckingAResourceWithoutNames(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	secret, _ := l.Token(t, `{"data":"read"}`, 0)
	decision := post(s, "/access/check", "resource=data&level=read&name=", "Cookie", cookieFor(t, s, secret)).Want(200)
	require.Contains(t, string(decision.Body), "Allowed")
}

func TestAnExpiredTokenIsShownAsExpired(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	secret, _ := l.Token(t, `{"acl":"read"}`, 0)
	l.Token(t, `{}`, time.Minute)
	l.Sleep(time.Hour)
	require.Contains(t, string(s.Get("/ui/access", "Cookie", cookieFor(t, s, secret)).Want(200).Body), "<td>expired")
}

func TestAPolicyShowsItsAuthorAndItsOldRules(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	secret, id := l.Token(t, `{"acl":"write"}`, 0)
	cookie := cookieFor(t, s, secret)
	send := func(target, form string) string {
		return string(post(s, target, form, "Cookie", cookie).Want(200).Body)
	}
	require.Equal(t, "The policy is saved.", send("/access/policy", `name=p&rules={"keys":{"first/":"read"}}`))
	require.Contains(t, string(s.Get("/ui/access", "Cookie", cookie).Body), `by <bdi class="author">`+id)

	index := s.Get("/acl/policies/p", "X-Konsul-Token", secret).Object()["modify_index"]
	require.Contains(t, send("/access/policy", fmt.Sprint(`name=p&rules={"keys":{"second/":"read"}}&cas=`, index)),
		"first/")
	require.Contains(t, send("/access/delete-policy", "id=p"), "second/")
}
