// Package v1_test has the black-box tests that need /v1: those of its routes, those that compare it
// with the other frontends, and those of a host agent's forwarding. The routes for hosts are tested
// here too, which saves a test binary. The conventions of test/api apply.
package v1_test

import (
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }
