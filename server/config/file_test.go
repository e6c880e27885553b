package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestAWrongFileCostsLittleAndHasAShortError(t *testing.T) {
	var unknown strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&unknown, "name%d: 1\n", i)
	}
	long := strings.Repeat("x", 100_000)
	for text, want := range map[string]string{
		strings.Repeat("#\n", 1<<20): "more than 1048576 bytes",
		unknown.String():             "the rest is not checked",
		"? " + long + "\n: 1":        "unknown key",
		"http: {port: " + long + "}": "http.port",
	} {
		var err error
		require.Less(t, testkit.Allocated(func() { _, err = load(t, text, nil) }), 48<<20, want)
		require.ErrorContains(t, err, want)
		require.Less(t, len(err.Error()), 16<<10, want)
	}
}
