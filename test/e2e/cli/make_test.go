//go:build e2e && linux

package cli_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A new version must cause a new build, so that the binary reports the right version.
func TestMakeBuildsAnewForAnotherVersion(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("there is no make")
	}
	text, err := os.ReadFile("../../../Makefile")
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	t.Setenv("MAKEFLAGS", "") // of the make that runs the tests
	require.NoError(t, os.WriteFile("Makefile", text, 0o600))
	for _, name := range []string{"go.mod", "go.sum"} {
		require.NoError(t, os.WriteFile(name, nil, 0o600))
	}
	// A replacement for the compiler that records its arguments.
	require.NoError(t, os.WriteFile("compiler", []byte("#!/bin/sh\necho \"$*\" >> calls; mkdir -p bin; touch bin/konsul\n"), 0o700))
	calls := func(version string) int {
		t.Helper()
		out, err := exec.Command("make", "build", "GO=./compiler", "VERSION="+version).CombinedOutput()
		require.NoError(t, err, "%s", out)
		made, err := os.ReadFile("calls")
		require.NoError(t, err)
		lines := strings.Split(strings.TrimSpace(string(made)), "\n")
		require.Contains(t, lines[len(lines)-1], "main.version="+version)
		return len(lines)
	}
	require.Equal(t, 1, calls("v1"))
	require.Equal(t, 1, calls("v1"), "nothing has changed")
	require.Equal(t, 2, calls("v2"))
	require.Equal(t, 2, calls("v2"), "nothing has changed")
}
