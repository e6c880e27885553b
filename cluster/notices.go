package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// notices limits the log lines of retry loops. A line is logged at once if it differs from the last
// one for its topic, and repeated once per interval.
type notices struct {
	out   hclog.Logger
	every time.Duration

	mu   sync.Mutex
	last map[string]notice
}

type notice struct {
	text string
	at   time.Time
}

func newNotices(log hclog.Logger, every time.Duration) *notices {
	return &notices{out: log, every: every, last: map[string]notice{}}
}

// log logs text for a topic.
func (p *notices) log(level hclog.Level, topic, text string, args ...any) {
	p.logEvery(p.every, level, topic, text, args...)
}

// logEvery is log with another interval.
func (p *notices) logEvery(every time.Duration, level hclog.Level, topic, text string, args ...any) {
	p.mu.Lock()
	was, now := p.last[topic], time.Now()
	repeat := was.text == text && now.Sub(was.at) < every
	if !repeat {
		p.last[topic] = notice{text, now}
	}
	p.mu.Unlock()
	if !repeat {
		p.out.Log(level, text, args...)
	}
}
