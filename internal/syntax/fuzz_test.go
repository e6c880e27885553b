package syntax

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzCheck(f *testing.F) {
	for _, text := range []string{"{\n\"a\":1,}", "a: 1\nb: [\n", "a: 1\n---\na: {b: 1, b: 2}", "[1]", "- {{ a }}: b"} {
		f.Add([]byte(text), []byte("a: 1\nb: 2"))
	}
	f.Fuzz(func(t *testing.T, value, old []byte) {
		for _, language := range []Language{JSON, YAML} {
			problem := language.Check(t.Context(), value)
			if json.Valid(bytes.TrimPrefix(value, byteOrderMark)) {
				require.Nil(t, problem)
				continue
			}
			require.True(t, problem != nil || language == YAML)
			if problem != nil && problem.Reason != tooLong {
				require.NotEmpty(t, problem.Reason)
				require.Positive(t, problem.Line)
			}
			// No old value excuses a mistake in a key that names its language.
			edit := Edit{Key: "a." + string(language), Old: old, New: value}
			require.True(t, problem == nil || edit.Check(t.Context()) != nil)
		}
		require.Nil(t, Edit{Key: "a", Old: old, New: []byte(`{"a":1}`)}.Check(t.Context()))
	})
}
