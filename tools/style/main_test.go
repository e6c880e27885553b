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
		{"p/p.go", "package p; func f() { if a = 1; b {} }", "out of the header"},
		{"p/p.go", "package p; var v = a && b || c", "parentheses"},
		{"p/p.go", "package p; func f() { go f() }", "add a TestMain"},
		{"p/p_test.go", "package p; func TestF() { testkit.AtMost() }", "to a benchmark"},
		{"p/p.go", `package p; var v = strings.Contains(err.Error(), "full")`, "text of an error"},
		{"p/p.go", `package p; var v = e.Message != "" && e.Message == "full"`, "text of an error"},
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
