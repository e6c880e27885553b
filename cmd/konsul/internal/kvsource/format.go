package kvsource

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/internal/syntax"
)

// Many files of other formats parse as YAML or JSON. They would become keys that their authors did
// not mean, and --prune would delete the real ones.

var (
	// assignment matches a line of a .env, .properties, .ini or .toml file. Only the first one may
	// be indented, because a later one could be a part of a value.
	assignment = regexp.MustCompile(`(?m)(^|\A\s+)(export +)?[\w.-]+[ \t]*=`)

	errEtcdDump = errors.New("it is a dump of etcd, which an apply does not read; " +
		"`konsul import` reads the output of `etcdctl get \"\" --prefix -w json`")
)

// checkYAML returns an error unless a text that is not JSON is meant as YAML.
func checkYAML(name string, text []byte) error {
	switch extension := filepath.Ext(name); {
	case syntax.Of(name) == syntax.YAML:
		return nil
	case extension != "":
		return fmt.Errorf("an apply reads YAML and JSON, and not the format %q; convert the file or, "+
			"if it is YAML, end its name in .yaml; %s", extension, storeWhole)
	}
	at := assignment.FindIndex(text)
	if at == nil {
		return nil
	}
	return fmt.Errorf("line %d: an apply reads YAML and JSON, and not the format NAME=VALUE; "+
		"write NAME: VALUE, or put a name with = in quotes", 1+bytes.Count(text[:at[1]], []byte("\n")))
}

// isEtcdDump reports whether a document is from `etcdctl get` with -w json or -w fields. A filter
// such as jq may have left only the keys.
func isEtcdDump(root *yaml.Node) bool {
	has := func(n *yaml.Node, a, b string) bool { return !field(n, a).IsZero() && !field(n, b).IsZero() }
	isKey := func(n *yaml.Node) bool { return has(n, "key", "mod_revision") }
	return has(field(root, "header"), "cluster_id", "revision") || has(root, "ClusterID", "RaftTerm") ||
		slices.ContainsFunc(field(root, "kvs").Content, isKey) ||
		(root.Kind == yaml.SequenceNode && slices.ContainsFunc(root.Content, isKey))
}
