package apicall

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

// A request to an accepted address goes to its host and its path. Go may escape the path.
func FuzzAddress(f *testing.F) {
	for _, text := range []string{" node:1\r", "::1", "fe80::1%eth0", "https://[::1]:1/konsul/", "a:b@c", "a/[b]"} {
		f.Add(text)
	}
	f.Add("::1%\xdd")
	f.Fuzz(func(t *testing.T, text string) {
		u, err := parseAddress(text, "http")
		if err != nil {
			return
		}
		again, err := url.Parse(u.String())
		require.NoError(t, err)
		require.NotEmpty(t, again.Hostname())
		require.Equal(t, u, &url.URL{Scheme: again.Scheme, Host: again.Host, Path: again.Path})
	})
}
