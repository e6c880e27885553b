package ui

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/neogan74/konsul/api"
)

const (
	sampleEvery = 5 * time.Second
	maxSamples  = 180 // 15 minutes; also the width of a chart
	chartHeight = 48
)

// sample has the counters of a node at one time.
type sample struct {
	api.Traffic
	at   time.Time
	term uint64 // the last one that had a leader
}

type samples struct {
	mu  sync.Mutex
	all []sample
}

// Start takes samples for the charts until Close.
func (u *Console) Start(traffic func() api.Traffic) {
	quit, ticker := make(chan struct{}), time.NewTicker(sampleEvery)
	var running sync.WaitGroup
	u.stop = sync.OnceFunc(func() { close(quit); running.Wait() })
	running.Go(func() {
		for term := uint64(0); ; {
			if leader := u.svc.Leader(); leader.Known {
				term = leader.Term
			}
			u.samples.add(sample{traffic(), time.Now(), term})
			select {
			case <-ticker.C:
			case <-quit:
				return
			}
		}
	})
}

// Close ends what Start has begun.
func (u *Console) Close() { u.stop() }

func (s *samples) add(one sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all[max(len(s.all)-maxSamples, 0):], one)
}

type chart struct {
	Title, Points    string
	Value, Peak, sum float64
	Span             time.Duration
}

func (s *samples) charts() []chart {
	s.mu.Lock()
	defer s.mu.Unlock()
	leaders := s.chart("Leader changes", func(a, b sample) float64 {
		if a.term > 0 && b.term != a.term {
			return 1
		}
		return 0
	})
	leaders.Value = leaders.sum
	return []chart{
		s.chart("Writes a second", func(a, b sample) float64 { return float64(b.Writes-a.Writes) / b.at.Sub(a.at).Seconds() }),
		s.chart("Reads a second", func(a, b sample) float64 { return float64(b.Reads-a.Reads) / b.at.Sub(a.at).Seconds() }),
		s.chart("Mean latency, ms", func(a, b sample) float64 {
			return (b.Took - a.Took).Seconds() * 1000 / float64(max(b.Reads+b.Writes-a.Reads-a.Writes, 1))
		}),
		leaders,
	}
}

// chart draws a value of each interval between two samples.
func (s *samples) chart(title string, between func(a, b sample) float64) chart {
	c := chart{Title: title}
	var values []float64
	for i := 1; i < len(s.all); i++ {
		c.Value = math.Round(between(s.all[i-1], s.all[i])*10) / 10
		values, c.Peak, c.sum, c.Span = append(values, c.Value), max(c.Peak, c.Value), c.sum+c.Value, c.Span+sampleEvery
	}
	for i, v := range values {
		c.Points += fmt.Sprintf("%d,%.1f ", i*maxSamples/max(len(values)-1, 1), chartHeight*(1-v/max(c.Peak, 1)))
	}
	return c
}
