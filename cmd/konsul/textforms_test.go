package main

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
)

// userFiles returns each kind of text file that a user names, by its path.
func userFiles(t *testing.T) map[string]string {
	t.Helper()
	dir := t.TempDir()
	exits(t, "tls ca --out "+dir, 0, "")
	exits(t, "tls cert 127.0.0.1 --out "+dir, 0, "")
	exits(t, "tls cert user --client --out "+dir, 0, "")
	exits(t, "tls cert node1 node.konsul --out "+dir, 0, "")
	issuer := logintest.New()
	rule, err := json.MarshalIndent(apitest.LoginRule(issuer, "read-only"), "", "  ")
	require.NoError(t, err)
	files := map[string]string{
		"konsul.yaml": "# Zoë's node\nacl:\n  enabled: true\n  bootstrap_token_file: token\n" +
			"persistence:\n  encryption:\n    key_file: data.key\n" +
			"tls:\n  cluster_key_file: cluster.key\n  client_ca_file: ca.pem\n" +
			"  cert_file: 127.0.0.1.pem\n  key_file: 127.0.0.1-key.pem\n",
		"token":       rand.Text() + rand.Text() + "\n",
		"data.key":    "# for backups too\n" + encryption.NewKeyLine() + "\n",
		"cluster.key": encryption.NewKeyLine() + "\n",
		"policy.yaml": "keys:\n  Zoë/: read\n",
		"policy.hcl":  "key_prefix \"Zoë/\" {\n  policy = \"write\"\n}\n",
		"rule.json":   string(rule) + "\n",
		"jwt":         issuer.JWT("job", nil) + "\n",
		"txn.json":    "{\"then\": [\n{\"op\": \"set\", \"key\": \"txn\", \"value\": \"Zoë🙂\"}]}\n",
		"export.json": "{\"kv\": {\n\"export\": \"Zoë🙂\"}}\n",
		"consul.json": "[\n{\"key\": \"Zoë\", \"value\": \"Y29uc3Vs\"}\n]\n",
		"etcd.json":   "{\"header\": {},\n\"kvs\": [{\"key\": \"ZXRjZA==\", \"value\": \"Wm/Dqw==\"}]}\n",
		"apply.yaml":  "a: |\n  Zoë\n  🙂\nb: 2\n",
		"apply.json":  "{\n\"a\": \"Zoë🙂\"\n}\n",

		"defs/web.json":     "{\"service\": {\n\"name\": \"web\", \"port\": 80}}\n",
		"defs/db.hcl":       "service {\n  name = \"db\"\n  port = 5432\n}\n",
		"consul/serf/empty": "",
	}
	for _, name := range []string{"ca", "127.0.0.1", "user", "node1"} {
		for _, file := range []string{name + ".pem", name + "-key.pem"} {
			text, err := os.ReadFile(filepath.Join(dir, file))
			require.NoError(t, err)
			files[file] = string(text)
		}
	}
	return files
}

// saveAll writes the files to a new working directory.
func saveAll(t *testing.T, files map[string]string, convert func(text string) string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for path, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(convert(text)), 0o600))
	}
}

// A node and the commands get all their files in one form. The node starts only with its
// configuration, and a request needs the token, the authority and the certificates of both sides.
func TestEveryKindOfFileWorksInEveryForm(t *testing.T) {
	testkit.Long(t)
	files := userFiles(t)
	cleanKey := tempFile(t, files["data.key"])
	for form := range testkit.TextForms("") {
		t.Run(form, func(t *testing.T) {
			saveAll(t, files, func(text string) string { return testkit.TextForms(text)[form] })
			n, started := launch(t, quickElection, "--config=konsul.yaml", "--data-dir=data")
			defer n.stop()
			secure := " --http-addr https://" + n.address(started) +
				" --cacert ca.pem --client-cert user.pem --client-key user-key.pem"
			admin := secure + " --token-file token"
			testkit.Until(t, "the first token", func() bool {
				return execute(t, "", strings.Fields("acl self"+admin)...).code == 0
			})
			for _, kind := range []struct{ use, check, want string }{
				{"acl policy set p policy.yaml" + admin, "acl policy get p" + admin, "Zoë/: read\n"},
				{"acl policy set p policy.hcl" + admin, "acl policy get p" + admin, "Zoë/: write\n"},
				{"acl login-rule set ci rule.json" + admin,
					"acl self --login-rule ci --jwt-file jwt" + secure, "ci/job"},
				{"txn txn.json" + admin, "kv get txn --json" + admin, `"Zoë🙂"`},
				{"import export.json" + admin, "kv get export --json" + admin, `"Zoë🙂"`},
				{"import consul.json" + admin, "kv get Zoë --json" + admin, `"consul"`},
				{"import etcd.json" + admin, "kv get etcd --json" + admin, `"Zoë"`},
				{"kv apply --prefix y/ apply.yaml" + admin, "export --prefix y/" + admin,
					`"Zoë\n🙂\n",` + "\n" + `"y/b":"2"`},
				{"kv apply --prefix j/ apply.json" + admin, "kv get j/a --json" + admin, `"Zoë🙂"`},
				{"backup save a.snap --key-file data.key" + admin,
					"backup inspect a.snap --key-file " + cleanKey, "keys"},
				{use: "tls cert other", want: "other.pem"},
				{use: "host-agent import consul --config-dir defs --data-dir new --dry-run",
					want: `service "db"` + "\n" + `service "web"`},
				{use: "agent --print-config --data-dir new --raft-node-id node1 --tls-peer-cert-file node1.pem " +
					"--tls-peer-key-file node1-key.pem --tls-peer-ca-file ca.pem", want: "node1.pem"},
			} {
				if kind.check != "" {
					exits(t, kind.use, 0, "")
				}
				exits(t, cmp.Or(kind.check, kind.use), 0, kind.want)
			}
		})
	}
}

func TestEveryKindOfFileInLatin1GetsTheCause(t *testing.T) {
	files := userFiles(t)
	s, _ := apitest.StartLocal(t)
	at := " --http-addr " + s.URL
	const certificate = "agent --print-config --tls-cert-file 127.0.0.1.pem --tls-key-file 127.0.0.1-key.pem"
	for path, line := range map[string]string{
		"konsul.yaml":       "agent --print-config --config konsul.yaml",
		"cluster.key":       "agent --print-config --tls-cluster-key-file cluster.key",
		"data.key":          "agent --print-config --persistence-encryption-key-file data.key",
		"127.0.0.1.pem":     certificate,
		"127.0.0.1-key.pem": certificate,
		"ca.pem":            "kv get a --cacert ca.pem --http-addr https://" + testkit.Addr(t),
		"ca-key.pem":        "tls cert other",
		"token":             "kv get a --token-file token" + at,
		"policy.hcl":        "acl policy set p policy.hcl" + at,
		"rule.json":         "acl login-rule set ci rule.json" + at,
		"txn.json":          "txn txn.json" + at,
		"export.json":       "import export.json" + at,
		"consul.json":       "import consul.json" + at,
		"etcd.json":         "import etcd.json" + at,
		"apply.yaml":        "kv apply --prefix y/ apply.yaml" + at,
		"defs/db.hcl":       "host-agent import consul --config-dir defs --data-dir new --dry-run",
	} {
		saveAll(t, files, func(text string) string {
			if text == files[path] {
				return strings.Replace(text, "\n", "\n\"\xeb", 1)
			}
			return text
		})
		o := execute(t, "", strings.Fields(line)...)
		require.NotZero(t, o.code, path)
		require.Regexp(t, "save it as UTF-8|line 2 .*invalid UTF-8", o.stderr, path)
	}
	require.Empty(t, exits(t, "kv list"+at, 0, ""))
}

func TestAValueKeepsItsBytes(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for form, value := range testkit.TextForms("Zoë\n") {
		file := tempFile(t, value)
		exits(t, "kv put a @"+file+" --http-addr "+s.URL, 0, "")
		exits(t, "kv apply --prefix b/ "+filepath.Dir(file)+" --http-addr "+s.URL, 0, "")
		for _, key := range []string{"a", "b/" + filepath.Base(file)} {
			require.Equal(t, value, string(s.Get("/kv/"+key+"?raw").Want(200).Body), form)
		}
	}
}
