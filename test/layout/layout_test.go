// Package layout holds the source code to the sizes that CONTRIBUTING.md allows.
package layout

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// measure is one size of a package or a type.
type measure struct{ of, unit string }

var limits = map[string]int{"lines": 6000, "files": 30, "fields": 20, "methods": 40}

// exempt are those that grow with each endpoint.
var exempt = []measure{
	{"api", "lines"}, {"api", "files"}, {"api.call", "methods"}, {"api/consul.call", "methods"},
	{"client", "lines"}, {"client", "files"}, {"client.Client", "methods"},
}

func TestPackagesAndTypesStaySmall(t *testing.T) {
	const root = "../.."
	sizes := map[measure]int{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && name != "." && strings.HasPrefix(name, ".") {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || strings.HasSuffix(name, ".pb.go") {
			return nil
		}
		files := token.NewFileSet()
		f, err := parser.ParseFile(files, path.Join(root, name), nil, parser.SkipObjectResolution)
		if err == nil {
			sizes[measure{path.Dir(name), "files"}]++
			sizes[measure{path.Dir(name), "lines"}] += files.File(f.Pos()).LineCount()
			addTypes(sizes, path.Dir(name), f)
		}
		return err
	})
	if err != nil || len(sizes) == 0 {
		t.Fatalf("%d sizes, error %v", len(sizes), err)
	}
	for m, n := range sizes {
		if n > limits[m.unit] && !slices.Contains(exempt, m) {
			t.Errorf("%s has %d %s; the limit is %d: split it", m.of, n, m.unit, limits[m.unit])
		}
	}
}

// addTypes counts declared methods, and the fields of structs other than configuration and JSON.
func addTypes(sizes map[measure]int, pkg string, f *ast.File) {
	for node := range ast.Preorder(f) {
		switch n := node.(type) {
		case *ast.FuncDecl:
			if n.Recv != nil {
				sizes[measure{pkg + "." + firstName(n.Recv.List[0].Type), "methods"}]++
			}
		case *ast.TypeSpec:
			s, ok := n.Type.(*ast.StructType)
			if ok && n.Name.Name != "Config" && !strings.HasSuffix(n.Name.Name, "Body") && !slices.ContainsFunc(s.Fields.List, hasTag) {
				sizes[measure{pkg + "." + n.Name.Name, "fields"}] = s.Fields.NumFields()
			}
		}
	}
}

func hasTag(f *ast.Field) bool { return f.Tag != nil }

func firstName(e ast.Expr) string {
	for node := range ast.Preorder(e) {
		if id, ok := node.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}
