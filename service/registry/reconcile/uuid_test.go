package reconcile

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Clients of Consul store these UUIDs, so they must not change between versions.
func TestTheUUIDOfANode(t *testing.T) {
	for id, want := range map[string]string{
		"n1":                                   "7a2f73b9-f76e-7b98-53c9-3ad61064ab2e",
		"0A1B2C3D-0000-4000-8000-00000000000F": "0a1b2c3d-0000-4000-8000-00000000000f",
		"0a1b2c3d00004000800000000000000f":     "2b70c503-6aa2-ff61-fc09-41d04811aec5",
	} {
		require.Equal(t, want, uuidOf(id), id)
	}
}
