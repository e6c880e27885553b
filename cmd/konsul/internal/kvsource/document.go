package kvsource

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/bounded"
	"github.com/neogan74/konsul/internal/textfile"
	"github.com/neogan74/konsul/internal/yamldoc"
)

// storeWhole is the advice for a file that has no form as keys.
const storeWhole = "to store the whole file as one value, run `konsul kv put KEY @FILE`, " +
	"or apply the directory that contains it"

func (r *reader) readDocument(in io.Reader) error {
	text, err := bounded.ReadAll(in, maxDocument)
	if backup.HasMagic(text) {
		return errBackup
	}
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err != nil {
		return err
	}
	r.Walker = yamldoc.Walker{Count: r.count, Report: r.reportAt}
	root, err := parse(r.name, text)
	switch {
	case errors.Is(err, yamldoc.ErrSecondDocument):
		return fmt.Errorf("%w; %s", err, storeWhole)
	case err != nil, root == nil:
		return err
	case isEtcdDump(root):
		return errEtcdDump
	case isExport(root, r.Prefix):
		r.addExport(root)
	case isConsulExport(root):
		r.addConsulExport(root)
	case root.Kind == yaml.MappingNode:
		r.addMembers(r.Members(root, 0), r.Prefix, 0)
	default:
		return fmt.Errorf("line %d: %w; %s", root.Line, yamldoc.ErrNoMap, storeWhole)
	}
	return nil
}

// reportAt is report for a line of the document.
func (r *reader) reportAt(line int, err error) {
	if err != nil {
		r.report(fmt.Sprintf("%s: line %d", r.name, line), err)
	}
}

// count is step for a node of the document.
func (r *reader) count(n *yaml.Node, depth int) error {
	r.steps += len(n.Value) / bytesPerStep
	return r.step(depth)
}

func (r *reader) addMembers(all []yamldoc.Member, prefix string, depth int) {
	for _, m := range all {
		r.reportAt(m.Line, r.addValue(prefix+m.Name, m.Value, depth+1))
	}
}

// addValue adds a key, or the keys below it if n is a map or a numbered list.
func (r *reader) addValue(key string, n *yaml.Node, depth int) error {
	isList := n.Kind == yaml.SequenceNode
	isMap := n.Kind == yaml.MappingNode
	switch err := r.step(depth); {
	case err != nil:
		return err
	case len(key) > client.MaxKeyLen: // also for a map, because each of its members copies the key
		return errLongKey
	case isList && !r.NumberedLists:
		return r.add(key, r.appendJSON(nil, n, depth))
	case yamldoc.IsNull(n), (isList || isMap) && len(n.Content) == 0:
		r.omit(key)
	case isList:
		r.addMembers(r.Elements(n, depth), key+"/", depth)
	case isMap:
		r.addMembers(r.Members(n, depth), key+"/", depth)
	case n.ShortTag() == "!!binary":
		return r.addBase64(key, n.Value)
	default:
		return r.add(key, []byte(n.Value))
	}
	return nil
}

func (r *reader) addBase64(key, text string) error {
	value, err := base64.StdEncoding.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		return err
	}
	return r.add(key, value)
}
