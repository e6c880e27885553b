package admin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// A heap profile has the allocations of the whole process. In test/api, which has the other tests
// of profiles, its text can exceed maxProfile.
func TestAHeapProfileHasATextForm(t *testing.T) {
	var text strings.Builder
	require.NoError(t, writeProfile(ProfileOptions{Name: "heap", Debug: 2}, &text))
	require.Contains(t, text.String(), "heap profile:")
}
