//go:build e2e

// Package fault simulates failures of power, disks and the network. It needs root, xfsprogs,
// e2fsprogs, iproute2 and iptables: `.ci/run fault`, or `go test -tags e2e ./test/fault`
// (-short for fewer rounds).
package fault

import (
	"testing"

	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.MainInNamespaces(m) }

var sh = harness.Shell

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
