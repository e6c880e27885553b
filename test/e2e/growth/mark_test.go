// Package growth_test measures how the cost of each operation grows with the size of the data.
// table_test.go has the operations, and test/DESIGN.md describes the method.
package growth_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// job is the factor by which the work that an operation must do grows from the usual size to the
// large one.
type job float64

const (
	constant job = 1  // such as one get among all keys
	linear   job = 10 // such as a list of all keys
)

// The readings of a batch of runs are exact to about these amounts.
const (
	cpuResolution       = 300 * time.Microsecond
	allocatedResolution = 128 << 10
)

// figure is the cost of one run, and the amount by which it may be wrong.
type figure struct{ value, margin float64 }

// cost has the figures of an operation at one size.
type cost struct {
	cpu       figure // seconds
	allocated figure // bytes
	resident  figure // bytes; 0 unless the operation is a command
}

// costOf returns the cost of one run in a batch.
func costOf(runs int, cpu time.Duration, allocated, resident float64) cost {
	n := float64(runs)
	return cost{
		cpu:       figure{cpu.Seconds() / n, cpuResolution.Seconds() / n},
		allocated: figure{max(allocated, 0) / n, allocatedResolution / n},
		resident:  figure{value: resident},
	}
}

// least returns the lower of each figure. Other work can only add to a figure.
func (c cost) least(other cost) cost {
	lower := func(a, b figure) figure {
		if a.value+a.margin < b.value+b.margin {
			return a
		}
		return b
	}
	return cost{lower(c.cpu, other.cpu), lower(c.allocated, other.allocated), lower(c.resident, other.resident)}
}

// marks names the figures that grow more than twice as fast as the job, beyond their margins.
func (j job) marks(usual, large cost) (names []string) {
	check := func(name string, usual, large figure) {
		if large.value-large.margin > 2*float64(j)*(usual.value+usual.margin) {
			names = append(names, name)
		}
	}
	check("CPU", usual.cpu, large.cpu)
	check("allocated", usual.allocated, large.allocated)
	check("resident", usual.resident, large.resident)
	return names
}

func TestMarks(t *testing.T) {
	const ms, mb = time.Millisecond, 1 << 20
	usual := costOf(1, 100*ms, 10*mb, 20*mb)
	for name, c := range map[string]struct {
		job          job
		usual, large cost
		want         []string
	}{
		"twice a constant job":   {constant, usual, costOf(1, 200*ms, 20*mb, 40*mb), nil},
		"more CPU time":          {constant, usual, costOf(1, 210*ms, 10*mb, 20*mb), []string{"CPU"}},
		"more memory":            {constant, usual, costOf(1, 100*ms, 21*mb, 41*mb), []string{"allocated", "resident"}},
		"twice a linear job":     {linear, usual, costOf(1, 2000*ms, 200*mb, 400*mb), nil},
		"more than that":         {linear, usual, costOf(1, 2100*ms, 210*mb, 20*mb), []string{"CPU", "allocated"}},
		"more runs":              {constant, usual, costOf(5, 500*ms, 50*mb, 20*mb), nil},
		"below the resolution":   {constant, costOf(1, ms/10, -1000, 0), costOf(1, ms/2, 50_000, 0), nil},
		"resolved by many runs":  {constant, costOf(200, 20*ms, mb, 0), costOf(40, 20*ms, mb/5, 0), []string{"CPU"}},
		"one batch is disturbed": {constant, usual, costOf(1, 900*ms, 90*mb, 90*mb).least(usual), nil},
	} {
		assert.Equal(t, c.want, c.job.marks(c.usual, c.large), name)
	}
}
