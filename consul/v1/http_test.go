package v1_test

import (
	"testing"

	"github.com/neogan74/konsul/test/api/surfacetest"
)

// Clients of Consul retry only the status 500.
func TestAnEmptyNodeServesNoReadsInV1(t *testing.T) {
	surfacetest.EmptyNodeServesNoReads(t, 500, []string{"/v1/kv/?recurse&stale", "/v1/health/service/web?stale"}, surfaceV1)
}

func TestNoResponseRunsAsAPageInV1(t *testing.T) {
	t.Parallel()
	surfacetest.NoResponseRunsAsAPage(t, map[string]string{"/v1/kv/x?raw": "sandbox", "/v1/nowhere": "sandbox"}, surfaceV1)
}
