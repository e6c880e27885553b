package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/servertest"
)

const (
	plan3    = "would import 3 keys and 0 services\nwould create 3 keys, overwrite 0 and leave 0 unchanged\n"
	created1 = "1 key created, 0 overwritten, 0 unchanged\n"
)

// TestExportAndImport moves data from one cluster to another.
func TestExportAndImport(t *testing.T) {
	t.Parallel()
	from, to := servertest.New(t), servertest.New(t)
	at := func(c *servertest.Server) string { return "--http-addr=" + c.Addr() }
	for _, kv := range [][2]string{{"app/a", "1"}, {"app/\xff", "\x00\xfe"}, {"other", "é"}} {
		if o := execute(t, "", "kv", "put", at(from), "--", kv[0], kv[1]); o.code != 0 {
			t.Fatalf("%+v", o)
		}
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "data.json")
	if err := os.WriteFile(file, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	if o := execute(t, "", "export", at(from), file); o.code != 0 || !strings.HasPrefix(o.stdout, "exported to "+file) {
		t.Fatalf("%+v", o)
	}
	info, err := os.Stat(file)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("left behind: %v", left)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	execute(t, "", "export", at(from)).check(t, 0, string(text))
	execute(t, "", "import", at(to), "--dry-run", file).check(t, 0, plan3)
	execute(t, "", "kv", "list", at(to)).check(t, 0, "")
	execute(t, string(text), "import", at(to), "-").check(t, 0,
		"imported 3 keys and 0 services\n3 keys created, 0 overwritten, 0 unchanged\n")
	execute(t, "", "export", at(to)).check(t, 0, string(text))
	execute(t, "", "import", at(to), "--on-conflict", "skip", "--prefix", "app/", file).check(t, 0,
		"imported 0 keys and 0 services, 2 that exist are skipped\n")
	require.Regexp(t, `"kv":3,.*"services":0,"skipped":0,"unchanged":3`,
		execute(t, "", "import", at(to), "--json", file).stdout)
	for _, c := range []struct {
		code  int
		stdin string
		args  []string
		says  string
	}{
		{1, "", []string{"import", at(to), "--on-conflict", "fail", file}, `key "app/a" exists already`},
		{2, `{"kv":{"a":1}}`, []string{"import", at(to), "-"}, `line 1 (byte 11), "a": malformed JSON`},
		{1, "", []string{"import", at(to), filepath.Join(dir, "none")}, "no such file"},
		{2, "", []string{"import", at(to), "--prefix", "ap/", file}, `no key of the document begins with "ap/"`},
		{1, "", []string{"import", at(to), dir}, "is a directory"},
		{1, "", []string{"export", at(to), dir}, "is a directory"},
		{1, "", []string{"export", at(to), filepath.Join(dir, "none", "x")}, "no such file"},
		{2, "", []string{"import", at(to), "--on-conflict", "ask", file}, "overwrite, skip or fail"},
		{2, "", []string{"import", at(to)}, "an argument is missing"},
		{1, "", []string{"export", "--http-addr", testkit.Addr(t), file}, "cannot connect"},
	} {
		if o := execute(t, c.stdin, c.args...); o.code != c.code || !strings.Contains(o.stderr, c.says) {
			t.Errorf("%v: %+v, want exit %d and %q", c.args, o, c.code, c.says)
		}
	}
	if now, err := os.ReadFile(file); err != nil || string(now) != string(text) {
		t.Errorf("an export that failed changed the file: %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("left behind: %v", left)
	}
}

// TestImportConsulsExport reads what `consul kv export` writes.
func TestImportConsulsExport(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	c := servertest.New(t)
	at := "--http-addr=" + c.Addr()
	const file = "\xef\xbb\xbf [\n\t{\n\t\t\"key\": \"app/a\",\n\t\t\"flags\": 18446744073709551615,\n" +
		"\t\t\"value\": \"AP4=\"\n\t},\n" +
		"\t{\"key\":\"app/empty\",\"flags\":0,\"value\":\"\",\"namespace\":\"default\"},\n" +
		"\t{\"key\":\"other\",\"flags\":7,\"value\":\"w6k=\"}\n]\n"
	execute(t, file, "import", at, "--dry-run", "-").check(t, 0, plan3)
	execute(t, file, "import", at, "--prefix", "app/", "-").check(t, 0,
		"imported 2 keys and 0 services\n2 keys created, 0 overwritten, 0 unchanged\n")
	execute(t, file, "import", at, "--on-conflict", "skip", "-").check(t, 0,
		"imported 1 key and 0 services, 2 that exist are skipped\n"+created1)
	execute(t, "", "export", at).check(t, 0,
		`{"kv":{`+"\n"+`"app/a":{"value":"AP4=","encoding":"base64","flags":18446744073709551615},`+"\n"+
			`"app/empty":"",`+"\n"+`"other":{"value":"é","flags":7}`+"\n"+`},"services":{`+"\n"+`}}`+"\n")
	const listed = `[{"LockIndex":0,"Key":"dir/","Flags":0,"Value":null,"CreateIndex":5,"ModifyIndex":5}]`
	execute(t, listed, "import", at, "-").check(t, 0, "imported 1 key and 0 services\n"+created1)
	execute(t, "[]", "import", at, "-").check(t, 0, "imported 0 keys and 0 services\n")
	for _, c := range []struct{ doc, says string }{
		{`[{"key":"a","value":"eA=="},{"flags":1}]`, "element 2 of the array has no key"},
		{`[{"key":"a","value":"!"}]`, "key 1 of the array: illegal base64"},
		{`[{"key":"a","value":"eA=="}`, "reading the data to send: the array of keys is not complete"},
		{`[{"key":"a","valeu":"eA=="}]`, `unknown field "valeu"`},
		{`[{"key":"a","value":"eA==","Key":"b"}]`, "duplicate"},
		{"[{\"key\":\"\xff\"}]", "save it as UTF-8"},
		{`[] []`, "unexpected data after the array"},
		{`[{"key":"a","value":"eA=="},{"key":"","value":"eA=="}]`, "line 2"},
	} {
		o := execute(t, c.doc, "import", at, "-")
		if o.code != exitUsage || !strings.Contains(o.stderr, c.says) {
			t.Errorf("%s: %+v, want %q", c.doc, o, c.says)
		}
	}
}
