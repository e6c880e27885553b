package apicall

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// An address stays the same when it is printed and read again.
func FuzzAddress(f *testing.F) {
	for _, text := range []string{"node", " node:1\r", "::1", "fe80::1%eth0", "https://[::1]:1/konsul/", "a:b@c"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := parseAddress(text, "http")
		if err != nil {
			return
		}
		again, err := parseAddress(u.String(), "http")
		require.NoError(t, err)
		require.Equal(t, u, again)
	})
}
