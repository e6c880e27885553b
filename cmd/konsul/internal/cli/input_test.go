package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestAWrongLargeInputIsRefusedWithoutReadingIt(t *testing.T) {
	const size = 64 << 20
	file := filepath.Join(t.TempDir(), "dump")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Truncate(file, size))
	stdin := strings.Repeat("x", size)
	for args, limit := range map[string]string{
		"kv put k @FILE":             "524288",
		"kv put k -":                 "524288",
		"txn FILE":                   "8388608",
		"txn -":                      "8388608",
		"kv apply --prefix p/ FILE":  "8388608",
		"acl policy set p -":         "1048576",
		"acl login-rule set r FILE":  "1048576",
		"kv get k --token-file FILE": "65536",
		"kv get k --cacert FILE":     "4194304",
		"kv get k --client-cert FILE --client-key FILE": "4194304",
	} {
		t.Run(args, func(t *testing.T) {
			n := newNode(t, nil)
			var o outcome
			all := append(strings.Fields(strings.ReplaceAll(args, "FILE", file)), "--http-addr", n.URL)
			require.Less(t, testkit.Allocated(func() { o = run(t, stdin, all...) }), size*3/4)
			o.check(t, 2, "")
			require.Contains(t, o.stderr, "more than "+limit+" bytes")
			require.Empty(t, n.asked)
		})
	}
}

func TestALargeJWTFileIsRefused(t *testing.T) {
	n := newNode(t, nil)
	file := filepath.Join(t.TempDir(), "jwt")
	require.NoError(t, os.WriteFile(file, []byte(strings.Repeat("x", 1<<20)), 0o600))
	o := run(t, "", "kv", "get", "k", "--login-rule", "r", "--jwt-file", file, "--http-addr", n.URL)
	require.Contains(t, o.stderr, "more than 65536 bytes")
	require.Empty(t, n.asked)
}

func TestARestoreDoesNotCopyInputThatIsNoBackup(t *testing.T) {
	root := &cobra.Command{Use: "konsul"}
	root.AddCommand(cli.BackupCommand(nil, func(src snapshot.Source) snapshot.Source { return src }))
	cli.Prepare(root)
	stdin := strings.NewReader(strings.Repeat("x", 8<<20))
	var stderr strings.Builder
	root.SetIn(stdin)
	root.SetErr(&stderr)
	args := []string{"backup", "restore", "--yes", "-", "--http-addr", newNode(t, nil).URL}
	require.Equal(t, 1, cli.Execute(testkit.Context(t), root, args))
	require.Contains(t, stderr.String(), "not a")
	require.Greater(t, stdin.Len(), 7<<20)
}

func TestTheLimitOfAValueIsThatOfTheNode(t *testing.T) {
	n := newNode(t, map[string]string{"PUT /kv/k": `200 {"modify_index":1}`})
	value := strings.Repeat("x", client.MaxValueLen)
	require.Contains(t, run(t, value+"x", "kv", "put", "k", "-", "--json", "--http-addr", n.URL).stderr, `"too_large"`)
	require.Empty(t, n.asked)
	run(t, value, "kv", "put", "k", "-", "--http-addr", n.URL)
	require.Len(t, n.bodies, 1)
	require.Contains(t, n.bodies[0], value)
}

func TestAnExportOfConsulIsBoundedForEachKey(t *testing.T) {
	n := newNode(t, nil)
	key := `{"key":"k","value":"` + strings.Repeat("AAAA", client.MaxValueLen/3) + `"}`
	run(t, "["+strings.Repeat(key+",", 9)+key+"]", "import", "-", "--http-addr", n.URL)
	require.Len(t, n.bodies, 1)
	require.Equal(t, 10, strings.Count(n.bodies[0], `"base64"`))

	var o outcome
	huge := `[{"key":"k","value":"` + strings.Repeat("AAAA", 16<<20) + `"}]`
	require.Less(t, testkit.Allocated(func() { o = run(t, huge, "import", "-", "--http-addr", n.URL) }), len(huge)/2)
	o.check(t, 2, "")
	require.Contains(t, o.stderr, "key 1 of the array is too large")
}

func TestWarningsAboutAPolicyAreBounded(t *testing.T) {
	var rules strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&rules, "query \"q%d\" { policy = \"read\" }\n", i)
	}
	o := run(t, rules.String(), "acl", "policy", "set", "p", "-", "--yes", "--http-addr", newNode(t, nil).URL)
	require.Equal(t, 101, strings.Count(o.stderr, "warning: "))
	require.Contains(t, o.stderr, "and 900 more")
}

func TestErrorsAboutInputAreShort(t *testing.T) {
	n := newNode(t, nil)
	long := strings.Repeat("x", 100_000)
	for _, c := range []struct{ args, stdin string }{
		{"acl policy set p -", "keys:\n" + strings.Repeat("  shop/: read\n", 1000)},
		{"acl policy set p -", `{"` + long + `": 1}`},
		{"acl policy set p -", long + ` = "read"`},
		{"acl policy set p -", `key "` + long + `" {}`},
		{"acl login-rule set r -", "? " + long + "\n: 1"},
		{"kv apply --prefix p/ -", "a: *" + long},
		{"txn -", `{"` + long + `":1,"` + long + `":1}`},
		{"import -", `[{"` + long + `":1}]`},
	} {
		o := run(t, c.stdin, append(strings.Fields(c.args), "--http-addr", n.URL)...)
		require.Equal(t, 2, o.code, c.args)
		require.Less(t, len(o.stderr), 600, "%.1000s", o.stderr)
	}
}
