package raftstore

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// testedVersions has the modules whose defects Konsul works around. The workarounds depend on
// undocumented behavior: if Badger changes a log line, for example, a damaged table can go
// unnoticed. A program that embeds Konsul selects its own versions and runs none of our tests, so
// a store does not open with other versions.
var testedVersions = map[string]string{
	"github.com/dgraph-io/badger/v4": "v4.9.6",
	"github.com/hashicorp/raft":      "v1.7.3",
	"github.com/hashicorp/raft-wal":  "v0.4.2",
}

// readBuildInfo is a variable for tests.
var readBuildInfo = debug.ReadBuildInfo

// checkVersions returns an error if the program has an untested version of a module. It accepts a
// fork or a directory, which the program's author has chosen on purpose.
func checkVersions() error {
	info, ok := readBuildInfo()
	if !ok {
		return nil
	}
	var untested []error
	for _, module := range info.Deps {
		if module.Replace != nil {
			module = module.Replace
		}
		tested, listed := testedVersions[module.Path]
		if listed && module.Version != tested {
			untested = append(untested,
				fmt.Errorf("this program has %[1]s %[2]s, but Konsul is tested only with %[3]s, and could lose data: "+
					"run `go mod edit -replace %[1]s=%[1]s@%[3]s` and `go mod tidy`, and build it again",
					module.Path, module.Version, tested))
		}
	}
	return errors.Join(untested...)
}
