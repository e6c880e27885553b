package v1_test

import (
	"testing"

	"github.com/neogan74/konsul/test/api/frontendtest"
)

// Clients of Consul retry only the status 500.
func TestAnEmptyNodeServesNoReadsInV1(t *testing.T) {
	frontendtest.EmptyNodeServesNoReads(t, 500,
		[]string{"/v1/kv/?recurse&stale", "/v1/health/service/web?stale"}, frontendV1)
}

func TestNoResponseRunsAsAPageInV1(t *testing.T) {
	t.Parallel()
	frontendtest.NoResponseRunsAsAPage(t,
		map[string]string{"/v1/kv/x?raw": "sandbox", "/v1/nowhere": "sandbox"}, frontendV1)
}
