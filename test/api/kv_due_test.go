package api_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

// In the Go client, 0 means that a key has no TTL.
func TestAKeyInItsLastMomentStillHasATTL(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	s.Do("PUT", "/kv/lease?ttl=30s", "v").Want(200)
	l.Advance(30*time.Second - 1)
	require.Equal(t, "1ms", s.Get("/kv/lease").Want(200).String("expires_in"))
}
