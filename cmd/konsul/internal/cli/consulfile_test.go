package cli_test

import (
	"strings"
	"testing"

	"github.com/neogan74/konsul/test/harness"
)

// TestImportConsulsExport reads what `consul kv export` writes.
func TestImportConsulsExport(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	at := "--http-addr=" + c.Nodes[0].HTTP
	const file = "\xef\xbb\xbf [\n\t{\n\t\t\"key\": \"app/a\",\n\t\t\"flags\": 18446744073709551615,\n\t\t\"value\": \"AP4=\"\n\t},\n" +
		"\t{\"key\":\"app/empty\",\"flags\":0,\"value\":\"\",\"namespace\":\"default\"},\n\t{\"key\":\"other\",\"flags\":7,\"value\":\"w6k=\"}\n]\n"
	run(t, file, "import", at, "--dry-run", "-").check(t, 0, "would import 3 keys and 0 services\n")
	run(t, file, "import", at, "--prefix", "app/", "-").check(t, 0, "imported 2 keys and 0 services\n")
	run(t, file, "import", at, "--on-conflict", "skip", "-").check(t, 0, "imported 1 key and 0 services, 2 that exist are skipped\n")
	run(t, "", "export", at).check(t, 0, `{"kv":{`+"\n"+`"app/a":{"value":"AP4=","encoding":"base64","flags":18446744073709551615},`+"\n"+
		`"app/empty":"",`+"\n"+`"other":{"value":"é","flags":7}`+"\n"+`},"services":{`+"\n"+`}}`+"\n")
	const listed = `[{"LockIndex":0,"Key":"dir/","Flags":0,"Value":null,"CreateIndex":5,"ModifyIndex":5}]`
	run(t, listed, "import", at, "-").check(t, 0, "imported 1 key and 0 services\n")
	run(t, "[]", "import", at, "-").check(t, 0, "imported 0 keys and 0 services\n")
	for _, c := range []struct{ doc, says string }{
		{`[{"key":"a","value":"eA=="},{"flags":1}]`, "element 2 of the array has no key"},
		{`[{"key":"a","value":"!"}]`, "key 1 of the array: illegal base64"},
		{`[{"key":"a","value":"eA=="}`, "not complete"},
		{`[{"key":"a","valeu":"eA=="}]`, `unknown field "valeu"`},
		{`[{"key":"a","value":"eA==","Key":"b"}]`, "duplicate"},
		{"[{\"key\":\"\xff\"}]", "invalid UTF-8"},
		{`[] []`, "unexpected data after the array"},
		{`[{"key":"a","value":"eA=="},{"key":"","value":"eA=="}]`, "line 2"},
	} {
		if o := run(t, c.doc, "import", at, "-"); o.code == 0 || !strings.Contains(o.stderr, c.says) {
			t.Errorf("%s: %+v, want %q", c.doc, o, c.says)
		}
	}
}
