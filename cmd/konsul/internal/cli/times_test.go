package cli_test

import (
	"fmt"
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
