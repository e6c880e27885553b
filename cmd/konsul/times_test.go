package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/server/servertest"
)

func TestCommandsReadAtATime(t *testing.T) {
	t.Setenv("KONSUL_HTTP_ADDR", servertest.New(t).Addr())
	require.Zero(t, execute(t, "", "kv", "put", "k", "first").code)
	var first client.Entry
	require.NoError(t, first.UnmarshalJSON([]byte(execute(t, "", "kv", "get", "k", "--json").stdout)))
	require.Zero(t, execute(t, "", "kv", "put", "k", "second").code)

	for _, command := range []string{"kv get k", "kv list --values", "kv log --key k --diff", "export"} {
		at := func(point string) outcome { return execute(t, "", strings.Fields(command+" --at "+point)...) }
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
	t.Setenv("KONSUL_HTTP_ADDR", servertest.New(t).Addr())
	kv := func(line string) outcome { return execute(t, "", strings.Fields("kv "+line)...) }
	timeIn := regexp.MustCompile(`\d{4}-\S+Z`).FindString
	require.Zero(t, kv("put k bad").code)

	oldest := timeIn(kv("rollback --all --to 2d").stderr)
	for _, command := range []string{"log --since 2d", "log --key k", "diff --from " + oldest} {
		printed := kv(command).stdout
		require.Contains(t, printed, "created", command)
		require.Equal(t, "bad", kv("get k --at "+timeIn(printed)).stdout, command)
		require.Contains(t, kv("rollback --all --to "+timeIn(printed)).stdout, "nothing to undo")
	}
}

func TestEveryDurationFlagTakesDaysAndItsDefault(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			require.NoError(t, f.Value.Set("1d12h"), "%s --%s", cmd.CommandPath(), f.Name)
			require.NoError(t, f.Value.Set(f.DefValue), "%s --%s", cmd.CommandPath(), f.Name)
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(rootCommand(program{}, func() {}))
	t.Setenv("KONSUL_HTTP_ADDR", servertest.New(t).Addr())
	require.Contains(t, execute(t, "", "kv", "put", "k", "v", "--ttl", "30").stderr, "add ms, s, m, h or d")
}

func TestTheLogRefusesAUnixTime(t *testing.T) {
	t.Setenv("KONSUL_HTTP_ADDR", servertest.New(t).Addr())
	require.Zero(t, execute(t, "", "kv", "put", "k", "v").code)
	for _, flag := range []string{"--since", "--at"} {
		refusal := execute(t, "", "kv", "log", flag, "1800000000")
		require.Equal(t, 2, refusal.code, flag)
		require.Contains(t, refusal.stderr, "a number is always an index", flag)
	}
}
