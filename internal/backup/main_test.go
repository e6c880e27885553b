package backup

import (
	"os"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) {
	// Some tests name Amazon's hosts. If a fault bypasses their dialer, testkit's resolver fails,
	// but the user's proxy would connect.
	_ = os.Setenv("HTTPS_PROXY", "http://127.0.0.1:0")
	testkit.Main(m)
}
