package cli_test

import (
	"os"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) {
	testkit.MostlyWaiting()
	testkit.Main(noDefaultNode{m})
}

// noDefaultNode runs the tests so that a command without an address reaches no node of the user.
type noDefaultNode struct{ m *testing.M }

func (n noDefaultNode) Run() int {
	if err := os.Setenv("KONSUL_HTTP_ADDR", "127.0.0.1:1"); err != nil {
		panic(err)
	}
	if err := os.Setenv("NO_PROXY", "konsul.test"); err != nil { // net/http reads it only once
		panic(err)
	}
	return n.m.Run()
}
