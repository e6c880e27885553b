package ui

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/consul/aclrules"
	"github.com/neogan74/konsul/service"
)

func TestAPolicyInConsulsLanguage(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true, ConsulRules: aclrules.Language{}}})
	admin, _ := l.Token(t, `{"acl":"write"}`, 0)
	for range 2 { // a browser may send the form again
		saved := post(s, "/access/policy", `name=p&rules=key_prefix "a" { policy = "read" } mesh = "read"`, "Cookie", cookieFor(t, s, admin))
		require.Contains(t, string(saved.Want(200).Body), "mesh: it has no effect")
	}
	require.Contains(t, string(s.Get("/acl/policies/p", "X-Konsul-Token", admin).Body), `{"keys":{"prefix:a":"read"}}`)
}
