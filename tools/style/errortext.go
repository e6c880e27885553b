package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
)

// Code that matches the text of an error breaks silently when someone improves that text. These
// checks find the direct forms. They do not follow a text through a variable.

// foreignErrors has the files that must match texts, because the named source of the errors has
// neither codes nor values.
var foreignErrors = map[string]string{
	"client/apicall/proxy.go":                "a node of an earlier version",
	"cluster/httpclient.go":                  "net/http",
	"cmd/konsul/internal/cli/hints.go":       "cobra",
	"cmd/konsul/internal/cli/jsonproblem.go": "jsontext",
	"consul/migrate/identify.go":             "Consul",
	"consul/migrate/leftbehind.go":           "Consul",
	"consul/internal/conffile/hcl.go":        "hcl",
	"internal/persistence/store/errors.go":   "Badger",
	"internal/security/nodetls/explain.go":   "crypto/tls",
	"internal/syntax/yaml.go":                "yaml",
	"internal/yamldoc/yamldoc.go":            "yaml",
	"raftstore/internal/raftlog/stable.go":   "Raft",
}

var (
	testCode = regexp.MustCompile(`_test\.go$|test/|^bench/compare/`)
	search   = regexp.MustCompile(
		`^strings\.(Contains$|Has|Cut|Index$|Replace|Trim(Prefix|Suffix))|^fmt\.Sscan|\.(Match|Find)String`)
	errorText = regexp.MustCompile(`^[\w.]+\.(Error\(\)|Message|Reason|Text)$`)
)

func isErrorText(e ast.Expr) bool { return errorText.MatchString(types.ExprString(e)) }

func (c *checker) checkSearch(file string, call *ast.CallExpr) {
	if search.MatchString(types.ExprString(call.Fun)) && slices.ContainsFunc(call.Args, isErrorText) {
		c.reportMatch(file, call)
	}
}

// checkComparison allows a test for an empty text. It also allows a comparison of two texts, which
// keeps a repeated error out of the log.
func (c *checker) checkComparison(file string, e *ast.BinaryExpr) {
	compares := e.Op == token.EQL || e.Op == token.NEQ
	if !compares || !isErrorText(e.X) || isErrorText(e.Y) {
		return
	}
	if other := types.ExprString(e.Y); other != `""` && other != "nil" {
		c.reportMatch(file, e)
	}
}

func (c *checker) reportMatch(file string, at ast.Node) {
	if !testCode.MatchString(file) && foreignErrors[file] == "" {
		c.reportAt(at.Pos(), "do not match the text of an error: use errors.Is, or a code")
	}
}
