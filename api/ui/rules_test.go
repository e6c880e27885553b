package ui

import (
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
)

func TestLargeRulesAreRefusedBeforeTheyAreParsed(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	secret, _ := l.Token(t, `{"acl":"write"}`, 0)
	form := url.Values{"name": {"p"}, "rules": {"a = [" + strings.Repeat("1,", maxRules/2) + "]"}}
	answer := post(s, "/access/policy", form.Encode(), "Cookie", cookieFor(t, s, secret))
	require.Contains(t, string(answer.Body), "rules too large: at most 131072")
}
