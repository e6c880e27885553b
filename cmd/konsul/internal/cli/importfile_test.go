package cli

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// Input goes to the node as it is, is refused, or becomes valid JSON with a line for each key.
func FuzzImportSource(f *testing.F) {
	f.Add([]byte(`{"kv":{"a":"1"}}`))
	f.Add([]byte("\ufeff" + `[{"key":"a","flags":1,"value":"eA=="},{"key":"b","value":null}]`))
	f.Add([]byte(`{"header":{},"kvs":[{"key":"YQ==","lease":1},{"key":"Yg==","value":"eA=="}],"more":false,"count":2}`))
	f.Fuzz(func(t *testing.T, input []byte) {
		source := newImportSource(bytes.NewReader(input), io.Discard)
		output, err := io.ReadAll(source)
		x, translated := source.document.(*translator)
		switch {
		case !translated:
			require.NoError(t, err)
			require.Equal(t, string(input), string(output))
		case err != nil:
			require.ErrorAs(t, err, new(invalidExportError))
		default:
			require.True(t, json.Valid(output), "%s", output)
			require.Equal(t, max(x.count-1, 0), bytes.Count(output, []byte("\n")))
			require.Equal(t, x.count-source.leased.count, bytes.Count(output, []byte(`"value"`)))
		}
	})
}
