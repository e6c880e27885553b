package ui

import (
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/neogan74/konsul/api"
)

const (
	sampleEvery = 5 * time.Second
	maxSamples  = 180 // 15 minutes
	// axisStep is the number of samples by which the time axis grows. Its thirds are whole minutes.
	axisStep = 36
	// recentSamples is the number of samples from which a chart takes its current value.
	recentSamples = 3
	noValue       = "–"
)

// counters are the totals of a node at one time.
type counters struct {
	at                    time.Time
	writes, reads, fsyncs *dto.Histogram
	term                  uint64 // the last one that had a leader
}

// timing describes the operations of one interval. The durations are in milliseconds, and NaN if
// there was no operation.
type timing struct{ perSecond, mean, p99 float64 }

// sample describes the interval between two readings of the counters.
type sample struct {
	writes, reads, fsyncs timing
	leaderChanges         float64
}

type samples struct {
	mu   sync.Mutex
	last counters
	all  []sample
}

// Start takes samples for the charts until Close. fsyncs has the durations of the appends to the
// Raft log, in seconds.
func (u *Console) Start(traffic api.Traffic, fsyncs prometheus.Histogram) {
	quit := make(chan struct{})
	ticker := time.NewTicker(sampleEvery)
	var running sync.WaitGroup
	u.stop = sync.OnceFunc(func() { close(quit); running.Wait() })
	running.Go(func() {
		for term := uint64(0); ; {
			if leader := u.svc.Leader(); leader.Known {
				term = leader.Term
			}
			u.samples.add(counters{time.Now(), totals(traffic.Writes), totals(traffic.Reads), totals(fsyncs), term})
			select {
			case <-ticker.C:
			case <-quit:
				return
			}
		}
	})
}

// Close stops taking samples.
func (u *Console) Close() { u.stop() }

func totals(h prometheus.Histogram) *dto.Histogram {
	var m dto.Metric
	_ = h.Write(&m) // a histogram returns no error
	return m.Histogram
}

func (s *samples) add(now counters) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.last
	s.last = now
	if was.at.IsZero() {
		return
	}
	d := now.at.Sub(was.at)
	one := sample{
		writes: between(was.writes, now.writes, d),
		reads:  between(was.reads, now.reads, d),
		fsyncs: between(was.fsyncs, now.fsyncs, d),
	}
	if was.term > 0 && now.term != was.term {
		one.leaderChanges = 1
	}
	s.all = append(s.all[max(len(s.all)-maxSamples+1, 0):], one)
}

// between compares two readings of a histogram. It interpolates the percentile within its bucket,
// as Prometheus does.
func between(a, b *dto.Histogram, d time.Duration) timing {
	n := float64(b.GetSampleCount() - a.GetSampleCount())
	if n == 0 {
		return timing{0, math.NaN(), math.NaN()}
	}
	t := timing{perSecond: n / d.Seconds(), mean: 1000 * (b.GetSampleSum() - a.GetSampleSum()) / n}
	var lower, below float64
	for i, bucket := range b.Bucket {
		upper := 1000 * bucket.GetUpperBound()
		count := float64(bucket.GetCumulativeCount() - a.Bucket[i].GetCumulativeCount())
		if count >= 0.99*n {
			t.p99 = lower + (upper-lower)*(0.99*n-below)/(count-below)
			return t
		}
		lower = upper
		below = count
	}
	t.p99 = max(lower, t.mean) // beyond the last bucket
	return t
}

// chart has curves in a square of 100 by 100, and the labels of its axes from the top and the left.
type chart struct {
	Title  string
	Curves []curve
	X, Y   []string
}

// Idle reports whether the chart has no current value.
func (c chart) Idle() bool { return c.Curves[0].Value == noValue }

type curve struct {
	Name, Path string
	Value      string // the newest one, if it is recent
	of         func(sample) float64
}

func (s *samples) charts() []chart {
	s.mu.Lock()
	defer s.mu.Unlock()
	latency := func(title string, of func(sample) timing) chart {
		return s.chart(title, 0.1,
			curve{Name: "99th percentile", of: func(one sample) float64 { return of(one).p99 }},
			curve{Name: "mean", of: func(one sample) float64 { return of(one).mean }})
	}
	leaders := s.chart("Leader changes", 2, curve{of: func(one sample) float64 { return one.leaderChanges }})
	changes := 0.0
	for _, one := range s.all {
		changes += one.leaderChanges
	}
	leaders.Curves[0].Value = number(changes)
	return []chart{
		s.chart("Writes a second", 1, curve{of: func(one sample) float64 { return one.writes.perSecond }}),
		s.chart("Reads a second", 1, curve{of: func(one sample) float64 { return one.reads.perSecond }}),
		leaders,
		latency("Write latency, ms", func(one sample) timing { return one.writes }),
		latency("Read latency, ms", func(one sample) timing { return one.reads }),
		latency("Fsync of the log, ms", func(one sample) timing { return one.fsyncs }),
	}
}

// chart draws the curves on an axis that reaches at least top. A NaN leaves a gap.
func (s *samples) chart(title string, top float64, curves ...curve) chart {
	for _, c := range curves {
		for _, one := range s.all {
			if v := c.of(one); v > top {
				top = v
			}
		}
	}
	top = roundUp(top)
	steps := max((len(s.all)+axisStep-1)/axisStep, 1)
	for i := range curves {
		c := &curves[i]
		gap := true
		c.Value = noValue
		for j, one := range s.all {
			v := c.of(one)
			if math.IsNaN(v) {
				gap = true
				continue
			}
			point := fmt.Sprintf("%.1f,%.1f", 100-100*float64(len(s.all)-1-j)/float64(steps*axisStep), 100-100*v/top)
			if gap {
				c.Path += "M" + point // the line to the same point makes a single value visible
			}
			c.Path += "L" + point
			if j >= len(s.all)-recentSamples {
				c.Value = number(v)
			}
			gap = false
		}
	}
	return chart{
		Title: title, Curves: curves, Y: []string{number(top), number(top / 2), "0"},
		X: []string{fmt.Sprintf("−%d min", 3*steps), fmt.Sprint("−", 2*steps), fmt.Sprint("−", steps), "now"},
	}
}

// roundUp returns the next number that is 1, 2, 4 or 6 times a power of ten.
func roundUp(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, n := range []float64{1, 2, 4, 6} {
		if v <= n*unit {
			return n * unit
		}
	}
	return 10 * unit
}

// number rounds to a whole number, or below 10 to two digits.
func number(v float64) string {
	if v >= 10 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 2, 64)
}
