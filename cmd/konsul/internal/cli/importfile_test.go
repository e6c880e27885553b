package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// An interrupt or a failed read is not a fault of the export.
func TestAnImportReportsAFailedReadAtAnyByte(t *testing.T) {
	t.Parallel()
	failure := errors.New("interrupted")
	for _, document := range []string{
		`{"kv":{"a":"1"}}`, `[{"key":"a","value":"eA=="}]`, `{"header":{},"kvs":[{"key":"YQ==","value":"eA=="}]}`,
	} {
		for n := range len(document) + 1 {
			in := io.MultiReader(strings.NewReader(document[:n]), iotest.ErrReader(failure))
			_, err := io.ReadAll(newImportSource(in, io.Discard))
			require.Same(t, failure, err, "after %s", document[:n])
		}
	}
}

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
			keys := regexp.MustCompile(`(?m)^(\{"kv_base64":\{)?,?"`).FindAll(output, -1)
			require.Len(t, keys, x.count-source.leased.count)
		}
	})
}
