package cli_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/test/harness"
)

func TestCommandsReadAtATime(t *testing.T) {
	t.Setenv("KONSUL_HTTP_ADDR", harness.Start(t, inMemory).Nodes[0].HTTP)
	require.Zero(t, run(t, "", "kv", "put", "k", "first").code)
	var first client.Entry
	require.NoError(t, first.UnmarshalJSON([]byte(run(t, "", "kv", "get", "k", "--json").stdout)))
	require.Zero(t, run(t, "", "kv", "put", "k", "second").code)

	for _, command := range []string{"kv get k", "kv list --values", "kv history k", "export"} {
		at := func(point string) outcome { return run(t, "", strings.Fields(command+" --at "+point)...) }
		past := at(wire.FormatTime(first.Time))
		require.Contains(t, past.stdout, "first", command)
		require.NotContains(t, past.stdout, "second", command)
		require.Regexp(t, `^the state of \S+ has index \d+\n$`, past.stderr)
		require.Empty(t, at(fmt.Sprint(first.ModifyIndex)).stderr)
		require.Contains(t, at("1ns").stdout, "second", command)
		require.Contains(t, at("24h").stderr, "use that time or a later one")
		require.Contains(t, at("yesterday").stderr, "or an age such as 10m")
	}
}

func TestPrintedTimesCanBeCopied(t *testing.T) {
	t.Setenv("KONSUL_HTTP_ADDR", harness.Start(t, inMemory).Nodes[0].HTTP)
	kv := func(line string) outcome { return run(t, "", strings.Fields("kv "+line)...) }
	timeIn := regexp.MustCompile(`\d{4}-\S+Z`).FindString
	require.Zero(t, kv("put k bad").code)

	oldest := timeIn(kv("rollback --all --to 2d").stderr)
	for _, command := range []string{"log --since 2d", "history k", "diff --from " + oldest} {
		printed := kv(command).stdout
		require.Contains(t, printed, "created", command)
		require.Equal(t, "bad", kv("get k --at "+timeIn(printed)).stdout, command)
		require.Contains(t, kv("rollback --all --to "+timeIn(printed)).stdout, "nothing to undo")
	}
}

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
	const label = `"time":"` + when + `","author":"deploy"`
	n := newNode(t, map[string]string{
		"GET /kv/k":                       `200 {"key":"k",` + label + `}`,
		"GET /kv/k?history=true&limit=20": `200 {"versions":[{"index":5,` + label + `,"deleted":true}]}`,
		"GET /watch?from=10m0s&prefix=":   "200 id: 5\nevent: delete\ndata: {\"key\":\"k\"," + label + "}\n\n",
	})
	t.Setenv("KONSUL_HTTP_ADDR", n.URL)
	for _, command := range []string{"kv get k --detail", "kv history k", "kv watch --from 10m"} {
		require.Regexp(t, when+`\s+(author +)?deploy`, run(t, "", strings.Fields(command)...).stdout)
		require.Contains(t, run(t, "", strings.Fields(command+" --json")...).stdout, label)
	}
}
