package engineapi_test

import (
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }
