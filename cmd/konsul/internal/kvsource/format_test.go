package kvsource

import (
	"encoding/json"
	"encoding/json/jsontext"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/yamldoc"
)

func readNamed(t *testing.T, name, text string) (Keys, error) {
	t.Helper()
	if name != "-" {
		name = filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	return Read(name, strings.NewReader(text), below)
}

func TestOtherFormatsAreRefusedByName(t *testing.T) {
	const (
		header = `{"header":{"cluster_id":14841639068965178418,"member_id":2,"revision":3,"raft_term":2}`
		dump   = header + `,"kvs":[{"key":"cC9h","value":"MQ=="}],"count":1}`
		kvs    = `[{"key":"cC9h","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="}]`
		fields = "\"ClusterID\" : 1\n\"RaftTerm\" : 2\n\"Key\" : \"p/a\"\n\"Value\" : \"1\"\n"
	)
	for _, c := range []struct{ name, text, want string }{
		{"dump.json", dump, "konsul import"},
		{"dump.txt", dump, "konsul import"},
		{"dump.yaml", dump, "konsul import"},
		{"-", dump, "konsul import"},
		{"-", header + "}", "konsul import"},
		{"-", `{"kvs":` + kvs + "}", "konsul import"},
		{"-", kvs, "konsul import"},
		{"-", fields, "konsul import"},
		{".env", "a=secret: b", `format ".env"`},
		{"a.properties", "a: secret", `format ".properties"`},
		{"a.toml", "[a]\nb = 'secret'", `format ".toml"`},
		{"-", "a=secret: b", "line 1: an apply reads YAML and JSON, and not the format NAME=VALUE"},
		{"-", "# a\r\nexport A_B=secret\r\n", "line 2: an apply reads"},
		{"-", "\n  A=\"secret: b\"", "line 2: an apply reads"},
		{"settings", "[a]\nb.c = secret", "line 2: an apply reads"},
	} {
		_, err := readNamed(t, c.name, c.text)
		require.ErrorContains(t, err, c.want, c.name)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestYAMLAndJSONAreNotTakenForOtherFormats(t *testing.T) {
	for _, c := range []struct{ name, text, key string }{
		{"a.YML", "cn=a: 1", "p/cn=a"},
		{"-", "'cn=a': 1", "p/cn=a"},
		{"-", "env: |\n  A=1\nurl: a?b=c", "p/env"},
		{"settings", "a: 1", "p/a"},
		{"export.bak", `{"a":1}`, "p/a"},
		{"-", "header: {revision: 1}\nkvs: [a]", "p/kvs"},
	} {
		keys, err := readNamed(t, c.name, c.text)
		require.NoError(t, err, c.text)
		require.Contains(t, keys.Items, c.key)
	}
}

func FuzzDocuments(f *testing.F) {
	for _, text := range []string{
		"a: &a {x: [1.10, ~, {b: c}]}\nb: {<<: *a, c: !!binary /w==}", "a=b: c",
		`{"kv":{"p/a":{"value":"/w==","encoding":"base64"}},"services":{}}`, `[{"key":"p/a","value":"eA=="}]`,
	} {
		f.Add(text, false)
	}
	f.Fuzz(func(t *testing.T, text string, numbered bool) {
		keys, err := Read("-", strings.NewReader(text), Options{Prefix: "p/", NumberedLists: numbered})
		require.Equal(t, err == nil, len(keys.Items) > 0)
		for key, value := range keys.Items {
			require.True(t, strings.HasPrefix(key, "p/"), key)
			require.LessOrEqual(t, len(key), client.MaxKeyLen)
			require.LessOrEqual(t, len(value), client.MaxValueLen)
		}
	})
}

// A list goes through ParseJSON and appendJSON, and must keep its meaning.
func FuzzAListOfJSONKeepsItsValue(f *testing.F) {
	f.Add(`[1.10, "null", null, true, {"<<": {"\ud83d\ude00": []}}, 1e999]`)
	f.Add(`[1,]`)
	decode := func(t *testing.T, text string) (value any) {
		t.Helper()
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		require.NoError(t, decoder.Decode(&value))
		return value
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, err := yamldoc.ParseJSON([]byte(text))
		require.Equal(t, jsontext.Value(text).IsValid(jsontext.AllowDuplicateNames(true)), err == nil, err)
		levels := strings.Count(text, "[") + strings.Count(text, "{")
		if err != nil || len(text) > client.MaxKeyLen || levels > maxDepth/2 {
			return
		}
		keys, err := Read("-", strings.NewReader(`{"a":[`+text+`]}`), below)
		if !jsontext.Value(text).IsValid() {
			require.ErrorContains(t, err, "already defined")
			return
		}
		require.NoError(t, err)
		require.Equal(t, decode(t, "["+text+"]"), decode(t, string(keys.Items["p/a"])))
	})
}
