// Package api_test has the black-box tests of the native API. They share one package because each
// test binary would link the whole server again. The first word of a file's name is its subject.
// Tests of a package's own rules stay beside it, and those that need /v1 are in consul/v1.
//
// Most tests use apitest.Local, a real state machine without Raft. A cluster of several nodes runs
// in a bubble, so that the load of other tests causes no election.
//
// A test is serial if it changes the working directory, or examines the heap or the goroutines of
// the process. All parallel tests wait until the serial ones have ended.
package api_test

import (
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }
