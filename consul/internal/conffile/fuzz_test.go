package conffile

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// An error has a line, each value has a line of the file, and JSON has the values that the standard
// library finds.
func FuzzParse(f *testing.F) {
	f.Add([]byte("{\"a\": [1, {\"b\": null}],\r\n\"a\": {\"\\u00e9\": true}}"), true)
	f.Add([]byte("service \"web\" {\n tags = [\"a\", 1.5]\n text = <<E\nx\nE\n} # end"), false)
	f.Fuzz(func(t *testing.T, src []byte, isJSON bool) {
		members, err := parse(Place{"f", 1}, src, isJSON)
		if err != nil {
			require.Regexp(t, `^f:[1-9]\d*: `, err.Error())
			return
		}
		got := plain(t, Node{Place{"f", 1}, "", members}, 1+bytes.Count(src, []byte("\n")))
		if isJSON && strings.TrimSpace(string(src)) != "" {
			var want any
			d := json.NewDecoder(bytes.NewReader(src))
			d.UseNumber()
			require.NoError(t, d.Decode(&want))
			require.Equal(t, want, got)
		}
	})
}

// plain returns a value in the types of encoding/json, and checks its lines.
func plain(t *testing.T, n Node, lines int) any {
	t.Helper()
	require.True(t, 1 <= n.Line && n.Line <= lines, "line %d of %d", n.Line, lines)
	switch v := n.Value.(type) {
	case Object:
		object := map[string]any{}
		for _, m := range v {
			object[m.Key] = plain(t, m, lines)
		}
		return object
	case List:
		list := []any{}
		for _, element := range v {
			list = append(list, plain(t, element, lines))
		}
		return list
	}
	return n.Value
}
