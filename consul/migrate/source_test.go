package migrate_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestAHugeResponseIsRefusedAndNotRetried(t *testing.T) {
	testkit.Long(t)
	for _, path := range []string{"/v1/kv/", "/v1/catalog/service/consul"} {
		m := newMove(t)
		sent := make(chan int, 100)
		m.from.before = func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path != path {
				return false
			}
			w.Header().Set("X-Consul-Index", "1")
			_, err := io.WriteString(w, `["`)
			mebibytes := 0
			for chunk := strings.Repeat("x", 1<<20); err == nil && mebibytes < 128; mebibytes++ {
				_, err = io.WriteString(w, chunk)
			}
			sent <- mebibytes
			return true
		}
		_, err := m.try(t.Context())
		require.ErrorContains(t, err, "more than 67108864 bytes")
		require.Less(t, <-sent, 128)
		require.Empty(t, sent)
	}
}
