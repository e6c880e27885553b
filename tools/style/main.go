// Style checks the rules of this repository for which golangci-lint has no linter. It reads all
// modules and ignores build tags.
//
// Usage:
//
//	style ROOT
package main

import (
	"fmt"
	"go/token"
	"io/fs"
	"os"
	"path"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: style ROOT")
		os.Exit(2)
	}
	problems, err := check(os.DirFS(os.Args[1]))
	if err != nil {
		problems = append(problems, err.Error())
	}
	if len(problems) > 0 {
		fmt.Fprintln(os.Stderr, strings.Join(problems, "\n"))
		os.Exit(1)
	}
}

type checker struct {
	positions *token.FileSet
	packages  map[string]goPackage // by directory
	problems  []string
}

// check returns the problems of all files below root.
func check(root fs.FS) ([]string, error) {
	c := &checker{positions: token.NewFileSet(), packages: map[string]goPackage{}}
	err := fs.WalkDir(root, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			hidden := strings.HasPrefix(file, ".") && file != "." && !strings.HasPrefix(file, ".github")
			if hidden || outputs[file] {
				return fs.SkipDir
			}
			return nil
		}
		workflow := path.Dir(file) == ".github/workflows"
		if !workflow && path.Ext(file) != ".go" {
			return nil
		}
		text, err := fs.ReadFile(root, file)
		if err != nil {
			return err
		}
		if workflow {
			c.checkWorkflow(file, string(text))
			return nil
		}
		return c.checkSource(file, string(text))
	})
	if err != nil {
		return nil, err
	}
	c.checkLeaks()
	return c.problems, nil
}

// outputs are directories without sources. Those of a node or a container may be unreadable.
var outputs = map[string]bool{"backups": true, "bin": true, "data": true, "secrets": true}

func (c *checker) report(file string, line int, problem string) {
	c.problems = append(c.problems, fmt.Sprintf("%s:%d: %s", file, line, problem))
}
