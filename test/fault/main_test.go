//go:build e2e

// Package fault simulates failures of power, disks and the network. It needs root, xfsprogs,
// e2fsprogs, iproute2 and iptables: `.ci/run fault`, or `go test -tags e2e ./test/fault`
// (-short for fewer rounds).
package fault

import (
	"os"
	"testing"

	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == engineWriter {
		panic(writeUntilKilled(os.Args[2], os.Args[3] == "true"))
	}
	harness.MainInNamespaces(m)
}

var sh = harness.Shell

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
