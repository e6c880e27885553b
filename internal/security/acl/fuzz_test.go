package acl

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// Valid rules are still valid, and the same, after they were printed.
func FuzzRules(f *testing.F) {
	f.Add([]byte(`{"keys":{"app/":"write","exact:a":"deny"},"services":{"prefix:web":"read"},"cluster":"read"}`))
	f.Add([]byte(`{"keys":{"app/*":"deny"}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		rules, err := Parse(text)
		if err != nil {
			return
		}
		printed, err := json.Marshal(rules)
		require.NoError(t, err)
		again, err := Parse(printed)
		require.NoError(t, err)
		for res := range resources {
			require.ElementsMatch(t, rules.written(res), again.written(res))
		}
	})
}
