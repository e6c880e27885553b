package encryption

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each key comes from the file, and no error quotes one.
func FuzzKeyFile(f *testing.F) {
	key := strings.Repeat("A", 43) + "="
	f.Add("# active\r\n" + key + "\r\n\r\n")
	f.Add(key + "\n" + key)
	f.Fuzz(func(t *testing.T, text string) {
		keys, err := parseKeys([]byte(text))
		if err != nil {
			require.NotContains(t, err.Error(), "AAAA")
			return
		}
		require.NotEmpty(t, keys.list)
		for _, key := range keys.list {
			require.Len(t, key.secret, KeySize)
			// The decoder of base64 skips a CR.
			require.Contains(t, strings.ReplaceAll(text, "\r", ""), base64.StdEncoding.EncodeToString(key.secret))
		}
	})
}
