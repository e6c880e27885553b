package cli_test

import (
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) {
	testkit.MostlyWaiting()
	testkit.Main(m)
}
