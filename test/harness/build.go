package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/neogan74/konsul/internal/testkit"
)

// Variant is a way to build the program.
type Variant string

// The variants.
const (
	Plain      Variant = ""           // as `make build` does (or with -race if KONSUL_TEST_RACE=1)
	Race       Variant = "race"       // with the race detector
	Failpoints Variant = "failpoints" // with -tags failpoints
)

// builds holds one binary per variant for the whole test run.
var builds struct {
	sync.Mutex
	dir   string
	paths map[Variant]string
	errs  map[Variant]error
}

// Binary returns the path of the program, built once per test run and variant.
// KONSUL_TEST_BINARY names an existing binary to use for Plain.
func Binary(t testing.TB, v Variant) string {
	t.Helper()
	if v == Plain {
		if path := os.Getenv("KONSUL_TEST_BINARY"); path != "" {
			return path
		}
		if os.Getenv("KONSUL_TEST_RACE") == "1" {
			v = Race
		}
	}
	builds.Lock()
	defer builds.Unlock()
	if builds.paths == nil {
		builds.paths, builds.errs = map[Variant]string{}, map[Variant]error{}
	}
	if _, tried := builds.paths[v]; !tried {
		builds.paths[v], builds.errs[v] = build(v)
	}
	if err := builds.errs[v]; err != nil {
		t.Fatal(err)
	}
	return builds.paths[v]
}

func build(v Variant) (string, error) {
	if builds.dir == "" {
		dir, err := os.MkdirTemp("", "konsul-test-bin-")
		if err != nil {
			return "", err
		}
		builds.dir = dir
	}
	out := filepath.Join(builds.dir, "konsul")
	var flags []string
	switch v {
	case Race:
		out += "-race"
		flags = []string{"-race"}
	case Failpoints:
		out += "-failpoints"
		flags = []string{"-tags", "failpoints"}
	}
	args := append([]string{"build", "-o", out}, flags...)
	cmd := exec.Command("go", append(args, "./cmd/konsul")...)
	cmd.Dir = Root()
	if text, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building konsul %s: %w\n%s", v, err, text)
	}
	return out, nil
}

// Root returns the top directory of the repository. It looks for cmd/konsul and not for go.mod,
// because test/interop is a module of its own.
func Root() string {
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "konsul")); err == nil {
			return dir
		}
		if dir == filepath.Dir(dir) {
			panic("no cmd/konsul in the working directory or above it")
		}
		dir = filepath.Dir(dir)
	}
}

// Main is testkit.Main for a package that starts nodes. It also removes the binaries that it built.
func Main(m goleak.TestingM) {
	testkit.MostlyWaiting()
	testkit.Main(suite{m})
}

type suite struct{ m goleak.TestingM }

func (s suite) Run() int {
	defer func() { _ = os.RemoveAll(builds.dir) }()
	return s.m.Run()
}
