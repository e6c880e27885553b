package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestEachRuleReportsItsProblem(t *testing.T) {
	const (
		workflow = ".github/workflows/ci.yml"
		header   = "permissions:\n  contents: read\njobs:\n"
	)
	for _, tc := range []struct{ file, text, want string }{
		{"p/p.go", "package p\n//" + strings.Repeat(" word", 20), "wrap the comment"},
		{"p/p.go", "package p\n" + strings.Repeat("\t", 28) + "var v = 1", "shorten the line"},
		{"p/p.go", "package p\nvar v = `" + strings.Repeat("word ", 30) + "`", "shorten the line"},
		{"p/p.go", "package p; func f() { if a = 1; b {} }", "out of the header"},
		{"p/p.go", "package p; var v = a && b || c", "parentheses"},
		{"p/p.go", "package p; func f() { go f() }", "add a TestMain"},
		{"p/p_test.go", "package p; func TestF() { testkit.AtMost() }", "to a benchmark"},
		{"p/p.go", `package p; var v = strings.Contains(err.Error(), "full")`, "text of an error"},
		{"p/p.go", `package p; var v = e.Message != "" && e.Message == "full"`, "text of an error"},
		{"p/p_test.go", `package p; var v = "http://169.254.169.254/"`, "metadata service"},
		{workflow, "jobs:\n", "only the permission"},
		{workflow, header + "  - uses: a/b@v1", "pin the action"},
		{workflow, header + "  permissions: write-all", "only a job of release.yml"},
	} {
		problems, err := check(fstest.MapFS{
			"p/other_test.go": {Data: []byte("package p")},
			tc.file:           {Data: []byte(tc.text)},
		})
		if err != nil || len(problems) != 1 || !strings.Contains(problems[0], tc.want) {
			t.Errorf("%q: got %q and %v, want one problem with %q", tc.text, problems, err, tc.want)
		}
	}
}

func TestLinesMayHave120ColumnsOrBeUnbreakable(t *testing.T) {
	long := strings.Repeat("x", 120)
	for _, source := range []string{
		strings.Repeat("\t", 27) + `var v = "éé"`,
		"type T struct {\n\tF int `key:\"f\" doc:\"a " + long + "\"`\n}",
		"// https://example.com/" + long,
	} {
		problems, err := check(fstest.MapFS{"p/p.go": {Data: []byte("package p\n" + source)}})
		if err != nil || len(problems) > 0 {
			t.Errorf("%q: got %q and %v, want no problem", source, problems, err)
		}
	}
}

func TestImportsGoDown(t *testing.T) {
	for _, tc := range []struct{ file, imported, want string }{
		{"server/a.go", "consul/v1", ""},
		{"fsm/a.go", "fsm/watch", ""},
		{"test/sim/a.go", "server", ""},
		{"consul/v1/a_test.go", "test/api/frontendtest", ""},
		{"consul/v1/a.go", "test/api/frontendtest", "not below consul"},
		{"api/apitest/a.go", "consul/v1", "not below api"},
		{"api/ui/a.go", "api/native/document", "not below api/ui"},
		{"internal/persistence/store/a_test.go", "internal/persistence/mvcc", "not below"},
		{"internal/persistence/history/a.go", "internal/persistence/store", "not below"},
		{"internal/peer/a.go", "client", "nothing above"},
		{"internal/fair/a_test.go", "test/harness", "nothing above"},
		{"services/a.go", "fsm", "no layer"},
	} {
		source := `package p; import "` + module + tc.imported + `"`
		problems, err := check(fstest.MapFS{tc.file: {Data: []byte(source)}})
		got := strings.Join(problems, "\n")
		if err != nil || (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s imports %s: got %q and %v, want %q", tc.file, tc.imported, got, err, tc.want)
		}
	}
}
