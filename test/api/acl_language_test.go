package api_test

import (
	"testing"

	"github.com/neogan74/konsul/api/apitest"
)

func TestANodeWithoutTheTranslationRefusesConsulsRules(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	admin, _ := l.Token(t, `{"acl":"write"}`, 0)
	s.PutJSON("/acl/policies/p", `{"consul_rules":"acl = \"read\""}`, "X-Konsul-Token", admin).Want(400, "bad_request")
}
