//go:build e2e

package docs

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) {
	// start_bucket runs this program, because the bucket must be in the network of the page.
	if os.Getenv("KONSUL_TEST_BUCKET") != "" {
		fmt.Println(strings.Join(s3test.Start().Settings(), " "))
		select {}
	}
	if os.Getenv("KONSUL_TEST_ISSUER") != "" {
		printServiceAccount()
		return
	}
	harness.Main(m)
}

// printServiceAccount prints an issuer, its keys, and a JWT like one of Kubernetes, for
// use_kubectl.
func printServiceAccount() {
	issuer := logintest.New()
	jwt := issuer.JWT("system:serviceaccount:prod:shop", map[string]any{
		"aud":           []string{"konsul.example.com"},
		"kubernetes.io": map[string]any{"serviceaccount": map[string]string{"name": "shop"}},
	})
	fmt.Println(issuer.Rule().Issuer, issuer.Keys(), jwt)
}

// The commands of each page of docs/ work in their order, and print what the page shows.
func TestPages(t *testing.T) {
	for _, p := range userPages(t) {
		name, inDocs := strings.CutPrefix(p.path, "docs/")
		for _, part := range p.parts() {
			if !inDocs || !slices.ContainsFunc(part.blocks, block.isRun) {
				continue
			}
			t.Run(fmt.Sprintf("%s:%d", name, part.blocks[0].line), func(t *testing.T) {
				t.Parallel()
				s := startShell(t, true)
				if slices.ContainsFunc(part.blocks, usesGo) {
					require.NoError(t, fillGoCaches())
				}
				s.mustFollow(part)
			})
		}
	}
}

// usesGo reports whether a block calls a function of go.sh.
func usesGo(b block) bool {
	return strings.Contains(b.text, "beside_checkout") || strings.Contains(b.text, "copy_examples")
}

// fillGoCaches downloads the modules that `go mod tidy` needs, because the pages have no network.
// It also compiles the server with the settings of go.sh, or several pages would do so at once.
var fillGoCaches = sync.OnceValue(func() error {
	return harness.Shell(`cd %s
		go mod tidy -diff
		go -C examples mod tidy -diff
		CGO_ENABLED=0 go -C examples build -trimpath ./...`, root)
})

func TestTheScriptForASingleNode(t *testing.T) {
	t.Parallel()
	startShell(t, true).mustFollow(parsePage(singleNodeScript, read(t, singleNodeScript)))
}

// The README offers `go install`, which links the program without the flags of the Makefile.
func TestTheProgramOfGoInstall(t *testing.T) {
	t.Parallel()
	s := startShell(t, true)
	require.NoError(t, fillGoCaches())
	program, err := s.script(`use_module_cache; export GOBIN=$PWD/installed
		go -C "$CHECKOUT" install ./cmd/konsul
		PATH=$GOBIN:$PATH; command -v konsul`)
	require.NoError(t, err)
	require.Contains(t, program, "/installed/konsul")
	s.mustFollow(parsePage(singleNodeScript, read(t, singleNodeScript)))
}

func TestAWrongPageFails(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"other output":         {"```console\n$ echo a\na\n$ echo b\nc\n```\n", "page:4:"},
		"output is not shown":  {"```console\n$ echo a\n```\n", "page:2:"},
		"failure is not shown": {"```console\n$ ls missing\n...\n```\n", "page:2:"},
		"failure in a script":  {"```sh\nfalse\ntrue\n```\n", "page:2:"},
		"hidden check":         {"```sh\na=1\n```\n<!-- test: [[ $a != 1 ]] -->\n", "page:4:"},
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorContains(t, startShell(t, true).follow(parsePage("page", c.text)), c.want)
		})
	}
}

func (s *shell) mustFollow(p page) {
	s.t.Helper()
	err := s.follow(p)
	if err == nil {
		return
	}
	logs, _ := filepath.Glob(filepath.Join(s.dir, "*.log"))
	for _, file := range logs {
		text, _ := os.ReadFile(file)
		s.t.Logf("the end of %s:\n%s", filepath.Base(file), text[max(0, len(text)-1500):])
	}
	s.t.Fatal(err)
}

// follow does what the page tells its reader to do, until the first step that fails.
func (s *shell) follow(p page) error {
	for _, b := range p.blocks {
		for _, st := range steps(b) {
			if err := s.do(st); err != nil {
				return fmt.Errorf("%s:%d: %w", p.path, st.line, err)
			}
		}
	}
	return nil
}

// step is a script that must succeed, or one command whose output the page shows.
type step struct {
	line   int
	code   string
	shown  bool
	output string
	repeat bool
}

func steps(b block) []step {
	script := step{line: b.line, code: b.text, repeat: b.mark == "test-repeat"}
	switch {
	case b.mark == "test-file":
		script.code = fmt.Sprintf("mkdir -p %q\ncat >%q <<'END_OF_FILE'\n%sEND_OF_FILE",
			filepath.Dir(b.argument), b.argument, b.text)
	case !b.isRun():
		return nil
	case b.mark == "test-background":
		script.code = "(\n" + b.text + ") &>>background.log &"
	case b.language == "console":
		return consoleSteps(b)
	}
	return []step{script}
}

func consoleSteps(b block) []step {
	var all []step
	for i, line := range strings.SplitAfter(b.text, "\n") {
		code, hasPrompt := strings.CutPrefix(line, "$ ")
		last := len(all) - 1
		switch {
		case hasPrompt || last < 0:
			all = append(all, step{line: b.line + i, code: code, shown: true, repeat: b.mark == "test-repeat"})
		case continues(all[last].code):
			all[last].code += line
		default:
			all[last].output += line
		}
	}
	return all
}

var hereDocument = regexp.MustCompile(`[^<]<< ?['"]?(\w+)`)

// continues reports whether the next line still belongs to a command.
func continues(code string) bool {
	if here := hereDocument.FindStringSubmatch(code); here != nil {
		return !strings.HasSuffix(code, "\n"+here[1]+"\n")
	}
	return strings.HasSuffix(code, "\\\n") || strings.HasSuffix(code, "|\n")
}

func (s *shell) do(st step) error {
	switch {
	case st.repeat:
		return testkit.Poll(testkit.Timeout, func() error { return s.compare(st) })
	case st.shown:
		return s.compare(st)
	}
	_, err := s.script(st.code)
	return err
}

// compare runs a step. It may fail only if the page shows some of its message.
func (s *shell) compare(st step) error {
	got, status, err := s.run(st.code)
	if err != nil {
		return testkit.Permanent(err)
	}
	failsUnnoticed := status != 0 && strings.Trim(st.output, ". \n") == ""
	if failsUnnoticed || (st.shown && !outputMatches(st.output, got)) {
		return fmt.Errorf("$ %sends with status %d and prints\n%s\nbut the page shows\n%s",
			st.code, status, got, st.output)
	}
	s.t.Logf("$ %s%s", st.code, got)
	return nil
}

// outputMatches reports whether the output of a command is the one that a document shows. In want,
// "..." matches any text. White space at the ends of lines and of the whole text is ignored.
func outputMatches(want, got string) bool {
	// Only a busy machine compacts for so long that the command shows its wait.
	got = regexp.MustCompile(`(?m)^compacting \S+: \d+ s\n`).ReplaceAllString(got, "")
	pattern := regexp.QuoteMeta(trimLines(want))
	pattern = strings.ReplaceAll(pattern, regexp.QuoteMeta("..."), "(?s:.*?)")
	return regexp.MustCompile("^" + pattern + "$").MatchString(trimLines(got))
}

func trimLines(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " \t\r")
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}
