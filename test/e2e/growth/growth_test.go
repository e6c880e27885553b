//go:build e2e && linux

package growth_test

import (
	"context"
	"flag"
	"fmt"
	"iter"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

var selected = flag.String("rows", "", `a regular expression for the rows to run, which have names such as "list/go"`)

const (
	batchCPU    = 20 * time.Millisecond // a batch repeats an operation until it has cost this much
	batches     = 3                     // for each row and size
	moreBatches = 8                     // while a row has a mark
	rowCPU      = 4.0                   // seconds after which a row gets no third batch
)

func TestMain(m *testing.M) {
	if os.Getenv(launcherVariable) != "" {
		launch(os.Args[1:])
	}
	harness.Main(m)
}

// row is an operation through one interface.
type row struct {
	operation
	way
}

func (r row) String() string { return r.name + "/" + r.through }

// rows returns the selected rows of the table.
func rows(t testing.TB) iter.Seq[row] {
	t.Helper()
	names, err := regexp.Compile(*selected)
	require.NoError(t, err)
	return func(yield func(row) bool) {
		for _, o := range table {
			for _, w := range o.ways {
				if r := (row{o, w}); names.MatchString(r.String()) && !yield(r) {
					return
				}
			}
		}
	}
}

// The benchmark runs rarely, so this test shows when a change breaks one of its rows.
func TestEachRowGetsItsAnswer(t *testing.T) {
	n := start(t, 2)
	for r := range rows(t) {
		if _, err := r.batch(n, 0); err != nil {
			t.Errorf("%s: %v", r, err)
		}
	}
}

// BenchmarkGrowth prints the cost of each row at two sizes. Only a wrong answer fails it.
func BenchmarkGrowth(b *testing.B) {
	scale := testkit.Size(10, 50)
	usual, large := start(b, scale), start(b, scale*int(linear))
	const layout = "%-42s %-8s %4s | %8s %8s %6s | %8s %8s %6s | %7s %7s | %s\n"
	fmt.Printf("\nThe cost of one run with %d keys and with %d.\n\n", usual.count(keys), large.count(keys))
	fmt.Printf(layout, "operation", "through", "job", "CPU", "large", "growth", "alloc.", "large", "growth",
		"RSS", "large", "mark")
	marked := 0
	for r := range rows(b) {
		u, l, err := r.measure(usual, large)
		if err != nil {
			b.Errorf("%s: %v", r, err)
			continue
		}
		mark := strings.Join(r.job.marks(u, l), ", ")
		if mark != "" {
			mark = "! " + mark
			marked++
		}
		fmt.Printf(layout, r.name, r.through, fmt.Sprint(r.job, "x"),
			u.cpu.time(), l.cpu.time(), growth(u.cpu, l.cpu),
			u.allocated.size(), l.allocated.size(), growth(u.allocated, l.allocated),
			u.resident.size(), l.resident.size(), mark)
	}
	b.ReportMetric(float64(marked), "marks")
}

// measure alternates between the nodes, so that a busy period of the machine affects both.
func (r row) measure(usual, large *node) (u, l cost, err error) {
	for i := range moreBatches {
		nextU, err := r.batch(usual, batchCPU)
		if err != nil {
			return u, l, fmt.Errorf("at the usual size: %w", err)
		}
		nextL, err := r.batch(large, batchCPU)
		if err != nil {
			return u, l, fmt.Errorf("at the large size: %w", err)
		}
		if i == 0 { // it may have filled caches, so it is never the only one
			u, l = nextU, nextL
			continue
		}
		u, l = u.least(nextU), l.least(nextL)
		if done := i + 1; float64(done)*l.cpu.value > rowCPU || (done >= batches && r.job.marks(u, l) == nil) {
			break
		}
	}
	return u, l, nil
}

// batch runs a row until it has cost the given CPU time, and then checks all answers. It counts
// the node's work until the node is idle again.
func (r row) batch(n *node, least time.Duration) (cost, error) {
	var cancel context.CancelFunc
	n.ctx, cancel = context.WithTimeout(n.t.Context(), 5*time.Minute)
	defer cancel()
	if err := n.prepare(r.given); err != nil {
		return cost{}, fmt.Errorf("preparing: %w", err)
	}
	n.want = r.want
	if r.instead != (want{}) {
		n.want = r.instead
	}
	var answers []answer
	m := startMeter(n, r.through == throughGo)
	for len(answers) == 0 || (!r.once && m.cpu() < least) {
		a := r.run(n)
		if a.err != nil {
			return cost{}, a.err
		}
		answers = append(answers, a)
	}
	c := m.stop(len(answers))
	for _, a := range answers {
		if err := n.check(a.text()); err != nil {
			return cost{}, err
		}
	}
	return c, nil
}

func growth(usual, large figure) string {
	if usual.value <= usual.margin {
		return ""
	}
	return fmt.Sprintf("%.1fx", large.value/usual.value)
}

func (f figure) time() string {
	if f.value < 0.01 {
		return fmt.Sprintf("%.2f ms", f.value*1e3)
	}
	return fmt.Sprintf("%.0f ms", f.value*1e3)
}

func (f figure) size() string {
	switch {
	case f.value <= f.margin:
		return "-"
	case f.value < 10e6:
		return fmt.Sprintf("%.0f kB", f.value/1e3)
	}
	return fmt.Sprintf("%.0f MB", f.value/1e6)
}
