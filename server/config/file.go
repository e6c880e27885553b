package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/spelling"
	"github.com/neogan74/konsul/internal/textfile"
	"github.com/neogan74/konsul/internal/yamldoc"
)

// fileLayer reads a YAML file. Unknown keys are problems: otherwise the node would silently ignore
// a misspelt option.
func fileLayer(path string, problems *problems) layer {
	if path == "" {
		return nil
	}
	source := "file " + path
	text, err := textfile.Read(path, textfile.Document)
	if err != nil {
		problems.add(source, "--config", "%v", err)
		return nil
	}
	tree, err := yamldoc.ParseMap(text)
	if err != nil {
		if !errors.As(err, new(*yamldoc.LineError)) { // the library's errors have no advice
			err = fmt.Errorf("%w; put quotes around a value that begins with a sign such as * - [ "+
				"or ends with a colon", err)
		}
		problems.add(source, "--config", "not valid YAML: %v", err)
		return nil
	}
	l := layer{}
	l.flatten(tree, "", source, problems)
	return l
}

// flatten converts the sections of a file to options.
func (l layer) flatten(tree map[string]any, prefix, source string, problems *problems) {
	options, sections := optionKeys()
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		if problems.isFull() {
			return
		}
		key := prefix + name
		v := tree[name]
		isOption := slices.Contains(options, key)
		isSection := slices.Contains(sections, key)
		sub, isMap := v.(map[string]any)
		switch {
		case !isOption && !isSection:
			problems.add(source, key, "unknown key%s", didYouMean(key, append(options, sections...)))
		case isSection && v == nil: // "http:" with all its options commented out
		case isSection && isMap:
			l.flatten(sub, key+".", source, problems)
		case isSection:
			problems.add(source, key, "is a section, not a value")
		case isMap:
			problems.add(source, key, "is a value, not a section")
		case l[key].source != "":
			problems.add(source, key, "given twice, with dots and below its section: remove one")
		default:
			l[key] = entry{cmp.Or[any](v, ""), source}
		}
	}
}

// optionKeys returns the keys of all options and of all sections.
func optionKeys() (options, sections []string) {
	for _, o := range Options() {
		options = append(options, o.Key)
		for i, c := range o.Key {
			if section := o.Key[:i]; c == '.' && !slices.Contains(sections, section) {
				sections = append(sections, section)
			}
		}
	}
	return options, sections
}

// didYouMean returns a suggestion if a known name is similar to an unknown one.
func didYouMean(name string, known []string) string {
	most := 3
	if len(name) < 8 {
		most = 2
	}
	best := spelling.Nearest(name, known, most)
	for _, k := range known { // the section is missing
		if best == "" && strings.HasSuffix(k, "."+name) {
			best = k
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf(" (did you mean %s?)", best)
}
