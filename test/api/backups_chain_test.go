package api_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

// The increments after the cut would be missing from the restored state.
func TestAChainThatEndsInTheHeaderOfAPartIsRefused(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/k", "old").Want(200)
	first := "--boundary\r\n\r\n" + string(s.Get("/snapshot").Want(200).Body) + "\r\n--boundary"
	s.Put("/kv/k", "new").Want(200)
	restore := func(end string) *apitest.Response {
		return s.Put("/snapshot", first+end, "Content-Type", "multipart/mixed; boundary=boundary")
	}
	for _, end := range []string{"", "\r\n", "\r\nContent-Type: application/octet-stream\r\n"} {
		restore(end).Want(400)
		require.Equal(t, "new", s.Get("/kv/k").Want(200).String("value"))
	}
	restore("--").Want(200)
	require.Equal(t, "old", s.Get("/kv/k").Want(200).String("value"))
}
