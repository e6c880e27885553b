package cli_test

import (
	"testing"
)

func TestCompletionOffersOnlyPlainNames(t *testing.T) {
	const names = `["grün-1.a","a\u0060id\u0060","a$(id)","a;id","a b","a*","~a","--yes","a\nb","a\n","a\u001b"`
	n := newNode(t, map[string]string{
		"GET /kv?consistency=stale&limit=200&separator=%2F": `200 {"keys":` + names + `,"a\tb"]}`,
		"GET /services?consistency=stale":                   `200 {"services":` + names + `]}`,
		"GET /sessions?consistency=stale": `200 {"sessions":[{"id":"s-1",` +
			`"name":"my $(id)\u001b job"}]}`,
	})
	t.Setenv("KONSUL_HTTP_ADDR", n.URL)
	run(t, "", "__complete", "kv", "get", "").check(t, 0, "grün-1.a\n:6\n")
	run(t, "", "__complete", "service", "get", "").check(t, 0, "grün-1.a\n:4\n")
	run(t, "", "__complete", "session", "renew", "").check(t, 0, "s-1\tmy id job\n:4\n")
}
