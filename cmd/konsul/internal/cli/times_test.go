package cli_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWrongFlagsForTimesGetHints(t *testing.T) {
	for line, hint := range map[string]string{
		"kv log --since yesterday": "an age such as",
		"kv log --from 1h":         "use --since",
		"kv diff --since 1h":       "use --from",
		"kv log --prefix app/":     "konsul kv log PREFIX",
	} {
		require.Contains(t, run(t, "", strings.Fields(line)...).stderr, hint)
	}
}

func TestCommandsShowTimeAndAuthor(t *testing.T) {
	const when = "2026-03-01T09:30:00.000001Z"
	const timeAndAuthor = `"time":"` + when + `","author":"deploy"`
	n := newNode(t, map[string]string{
		"GET /kv/k": `200 {"key":"k",` + timeAndAuthor + `}`,
		"GET /changes?group=true&key=k&limit=20": `200 {"changes":[{"index":5,` + timeAndAuthor +
			`,"kind":"deleted","key":"k"}]}`,
		"GET /watch?from=10m0s&prefix=": "200 id: 5\nevent: delete\ndata: {\"key\":\"k\"," +
			timeAndAuthor + "}\n\n",
	})
	t.Setenv("KONSUL_HTTP_ADDR", n.URL)
	for _, command := range []string{"kv get k --detail", "kv log --key k", "kv watch --from 10m"} {
		require.Regexp(t, when+`\s+(author +|by )?deploy`, run(t, "", strings.Fields(command)...).stdout)
		require.Contains(t, run(t, "", strings.Fields(command+" --json")...).stdout, timeAndAuthor)
	}
}
