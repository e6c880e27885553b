package compare

import (
	"testing"

	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
