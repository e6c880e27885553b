//go:build !windows

package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

// refusingNode records the token of the last request.
func refusingNode(t *testing.T) (url string, token <-chan string) {
	t.Helper()
	tokens := make(chan string, 100)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens <- r.Header.Get("Authorization")
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(node.Close)
	return node.URL, tokens
}

func TestStrayCharactersInTheVariablesOfAClient(t *testing.T) {
	url, token := refusingNode(t)
	t.Setenv("KONSUL_HTTP_ADDR", `"`+url+"\"\r")
	t.Setenv("KONSUL_TOKEN", "'hush'\r")
	t.Setenv("KONSUL_AUTHOR", "\"Zoë\"\r")
	cfg, err := client.ConfigFromEnv()
	require.NoError(t, err)
	require.Equal(t, []string{url}, cfg.Addresses)
	require.Equal(t, "Zoë", cfg.Author)
	command(t, nil, "kv", "get", "k")
	require.Len(t, token, 1)
	require.Equal(t, "Bearer hush", <-token)
	command(t, nil, "health")
	require.Len(t, token, 1)

	t.Setenv("KONSUL_TOKEN", "")
	for name, partner := range map[string]string{
		"KONSUL_TOKEN_FILE": "", "KONSUL_CACERT": "", "KONSUL_JWT_FILE": "KONSUL_LOGIN_RULE",
		"KONSUL_CLIENT_CERT": "KONSUL_CLIENT_KEY",
	} {
		t.Run(name, func(t *testing.T) {
			if partner != "" {
				t.Setenv(partner, "a")
			}
			for text, cause := range map[string]string{"hush\r": "carriage", `"hush"`: "quote", "~/hush": "with ~"} {
				t.Setenv(name, text)
				code, _, stderr := command(t, nil, "kv", "get", "k")
				require.Equal(t, exitUsage, code, stderr)
				require.Regexp(t, name+" .*"+cause, stderr)
				require.NotContains(t, stderr, "hush")
			}
		})
	}
}

func TestStrayCharactersInTheVariablesOfConsul(t *testing.T) {
	url, token := refusingNode(t)
	t.Setenv("CONSUL_HTTP_SSL", "yes")
	code, _, stderr := command(t, nil, "import", "--from-consul", url, "--http-addr", url, "--yes")
	require.Equal(t, exitUsage, code, stderr)
	require.Contains(t, stderr, "CONSUL_HTTP_SSL must be")
	require.Empty(t, token)
}

func TestStrayCharactersInFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	url, _ := refusingNode(t)
	host := []string{"host-agent", "--check", "--servers", url + " , '" + url + "'\r", "--log-level=warn\r",
		"--http-addr='127.0.0.1:0'", "--dns-addr="}
	code, _, stderr := command(t, nil, host...)
	require.Zero(t, code, stderr)
	for flag, args := range map[string][]string{
		"--data-dir":   host,
		"--config-dir": host,
		"--node-name":  host,
		"--token-file": {"kv", "get", "k", "--http-addr", url},
		"--config":     {"agent", "--print-config"},
	} {
		for text, cause := range map[string]string{"a\r": "carriage return", "a ": "space", `"a"`: "quote"} {
			code, _, stderr := command(t, nil, append(args, flag+"="+text)...)
			require.Equal(t, exitUsage, code, stderr)
			require.Regexp(t, flag+" .*"+cause, stderr)
		}
	}
	code, _, stderr = command(t, nil, append(host, "--node-meta=rack=r1\r")...)
	require.Equal(t, exitUsage, code, stderr)
	require.Contains(t, stderr, "--node-meta")
}

func TestAPrefixIsUsedAsTypedOrRefused(t *testing.T) {
	prefixes := make(chan string, 100)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		prefixes <- r.URL.Query().Get("prefix")
		w.WriteHeader(http.StatusForbidden)
	}))
	defer node.Close()
	for _, prefix := range []string{"draft ", " a/", "Bob's files'", `"a"/`, "`a`/", "'tis/", "a/ /", "~a/"} {
		_, _, stderr := command(t, nil, "export", "--http-addr", node.URL, "--prefix", prefix)
		require.Len(t, prefixes, 1, stderr)
		require.Equal(t, prefix, <-prefixes)
	}
	dir := t.TempDir()
	for _, args := range [][]string{
		{"export"}, {"import", "-"}, {"kv", "apply", dir}, {"kv", "pull", dir}, {"kv", "rollback", "--to=1"},
		{"cluster", "compact", "--drop-history"},
	} {
		for _, prefix := range []string{"a\r", "a/\r", "a\r/", "a/ ", `"a"`, `'a/' `, "`a/`"} {
			code, _, stderr := command(t, nil, append(args, "--http-addr", node.URL, "--prefix", prefix)...)
			require.Equal(t, exitUsage, code, stderr)
			require.Regexp(t, "--prefix .* has a carriage return, or stray", stderr)
		}
	}
	for _, verb := range []string{"apply", "pull"} {
		for _, prefix := range []string{"app ", "app\t", " app/", "“app”"} {
			_, _, stderr := command(t, nil, "kv", verb, dir, "--http-addr", node.URL, "--prefix", prefix)
			require.Contains(t, stderr, "stray quotes or spaces")
		}
	}
	for _, line := range []string{"kv copy a/", "kv move a/", "kv pull --prefix a/", "export", "backup save"} {
		_, _, stderr := command(t, nil, append(strings.Fields(line), "--http-addr", node.URL, dir+"/b\r")...)
		require.Contains(t, stderr, "ends with a carriage return", line)
	}
	require.Empty(t, prefixes)
}

// Cobra runs only the nearest persistent hook, and that of the root cleans the flags.
func TestOnlyTheRootHasAPersistentHook(t *testing.T) {
	var check func(parent *cobra.Command)
	check = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			require.Nil(t, cmd.PersistentPreRun, cmd.CommandPath())
			require.Nil(t, cmd.PersistentPreRunE, cmd.CommandPath())
			check(cmd)
		}
	}
	check(rootCommand(program{}, func() {}))
}
