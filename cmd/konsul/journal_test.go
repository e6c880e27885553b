package main

import (
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/config"
)

func TestEachLineInTheJournalHasThePriorityOfItsLevel(t *testing.T) {
	t.Parallel()
	priorities := map[hclog.Level]string{
		hclog.Trace: "<7>", hclog.Debug: "<7>", hclog.Info: "<6>", hclog.Warn: "<4>", hclog.Error: "<3>",
	}
	for _, format := range []string{"text", "json"} {
		for level, priority := range priorities {
			var stderr testkit.Log
			output := newLogOutput(program{stderr: &stderr, journal: true})
			log := output.logger(config.Log{Level: "trace", Format: format})
			log.Named("part").Log(level, "first\n<0>second", "error", "third\nfourth")
			require.NoError(t, output.finish(nil))
			testkit.Until(t, "the message", func() bool { return strings.Contains(stderr.String(), "fourth") })
			require.Regexp(t, `^(`+priority+`.*\n)+$`, stderr.String())
		}
	}
}

func TestTheErrorOfAStartHasItsPriorityInTheJournal(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ args, want string }{
		{"--prot=1", `^<3>konsul: .*--prot`},
		{"agent --prot=1", `^<3>konsul: .*--prot`},
		{"agent --port=x --log-level=y", `^(<3>konsul: .*\n){2,}$`},
		{"agent --tls-cluster-key-file=missing --print-config", `^<3>konsul: .*missing`},
		{"host-agent --srvers=a", `^<3>konsul: .*--srvers`},
		{"host-agent", `^<3>konsul: --servers is missing`},
		{"kv get --prot=1", `^konsul: `},
	} {
		var stderr testkit.Log
		p := program{stdout: io.Discard, stderr: &stderr, journal: true}
		require.Equal(t, exitUsage, run(t.Context(), strings.Fields(c.args), p, func() {}), c.args)
		require.Regexp(t, c.want, stderr.String(), c.args)
	}
}
