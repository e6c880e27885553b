package config

import (
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Print writes the configuration as YAML that can be read back, with the source of each value
// in a comment.
func (r *Result) Print(w io.Writer) error {
	var b strings.Builder
	var open []string
	for _, o := range Options() {
		path := strings.Split(o.Key, ".")
		sections := path[:len(path)-1]
		name := path[len(path)-1]
		for depth, section := range sections {
			if depth >= len(open) || open[depth] != section {
				fmt.Fprintf(&b, "%s%s:\n", indent(depth), section)
				open = append(open[:depth:depth], section)
			}
		}
		open = open[:len(sections)]
		if o.Key == "acl.enabled" && r.TokensUndecided() { // read back, false would be a choice
			name = "# " + name
		}
		line := fmt.Sprintf("%s%s: %s", indent(len(sections)), name, o.yamlValue(&r.Config))
		fmt.Fprintf(&b, "%-44s # %s\n", line, r.sources[o.Key])
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func indent(depth int) string { return strings.Repeat("  ", depth) }

// yamlValue quotes text that YAML could read as another type. For these values Go's quoting is
// valid YAML.
func (o Option) yamlValue(c *Config) string {
	switch v := o.Get(c).(type) {
	case []string:
		quoted := make([]string, len(v))
		for i, s := range v {
			quoted[i] = strconv.Quote(o.strays().Format(s))
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	case string:
		return strconv.Quote(o.strays().Format(v))
	default:
		return format(v)
	}
}
