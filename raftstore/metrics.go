package raftstore

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/neogan74/konsul/raftstore/internal/transport"
)

// metrics are this node's own. Raft's metrics are not used, because they go to a global registry,
// where two nodes in one process would share them and idle ones expire.
type metrics struct {
	proposals     *prometheus.CounterVec
	rounds        *prometheus.CounterVec
	readers       prometheus.Counter
	roundTime     prometheus.Histogram
	appendTime    prometheus.Histogram
	appendEntries prometheus.Counter
	appendBytes   prometheus.Counter
	leaderChanges prometheus.Counter
	refused       *prometheus.CounterVec
	ticks         *prometheus.CounterVec
	expiryDelay   prometheus.Histogram
}

func newMetrics(s *Store) *metrics {
	m := &metrics{}
	reg := promauto.With(s.cfg.Registerer)
	counter := func(name, help string) prometheus.Counter {
		return reg.NewCounter(prometheus.CounterOpts{Namespace: "konsul", Subsystem: "raft", Name: name, Help: help})
	}
	vec := func(name, help, label string) *prometheus.CounterVec {
		return reg.NewCounterVec(prometheus.CounterOpts{Namespace: "konsul", Subsystem: "raft", Name: name, Help: help},
			[]string{label})
	}
	histogram := func(name, help string) prometheus.Histogram {
		return reg.NewHistogram(prometheus.HistogramOpts{Namespace: "konsul", Subsystem: "raft", Name: name, Help: help,
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16)}) // 0.1 ms to 3.3 s
	}
	m.proposals = vec("proposals_total", "Valid writes that this node received, by outcome.", "outcome")
	m.rounds = vec("read_rounds_total", "Rounds that confirmed or requested a read index.", "outcome")
	m.readers = counter("read_round_readers_total", "Readers served by read rounds.")
	m.roundTime = histogram("read_round_seconds", "How long a read round took.")
	m.appendTime = histogram("log_append_seconds", "How long an append to the log took, fsync included.")
	m.appendEntries = counter("log_appended_entries_total", "Entries appended to the log.")
	m.appendBytes = counter("log_appended_bytes_total", "Bytes of commands appended to the log.")
	m.leaderChanges = counter("leader_changes_total", "Leader changes that this node saw.")
	m.refused = vec("refused_messages_total",
		"Messages of other nodes that this node refused, by reason: the sender or the term.", "reason")
	for _, reason := range transport.Reasons {
		m.refused.WithLabelValues(reason) // export the metric from the start
	}
	m.ticks = vec("ticks_total", "Ticks that this leader proposed to expire records, by outcome.", "outcome")
	m.expiryDelay = histogram("expiry_delay_seconds",
		"On the leader: how long after the earliest deadline its tick was applied.")
	reg.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "konsul_registry_bytes",
		Help: "Estimated memory of all instances, checks and nodes.",
	}, func() float64 {
		used, _ := s.RegistryUsage()
		return float64(used)
	})
	reg.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "konsul_registry_quota_bytes",
		Help: "Size of the registry above which registrations are refused.",
	}, func() float64 { return float64(s.cfg.RegistryQuota) })
	s.cfg.Registerer.MustRegister(&stateCollector{s: s})
	return m
}

func (m *metrics) proposed(err error) {
	label := "applied"
	switch {
	case err == nil:
	case errors.Is(err, ErrOutcomeUnknown):
		label = "unknown"
	case errors.Is(err, ErrOverloaded):
		label = "overloaded"
	default:
		label = "not_applied"
	}
	m.proposals.WithLabelValues(label).Inc()
}

func (m *metrics) round(readers int, took time.Duration, err error) {
	if err != nil {
		m.rounds.WithLabelValues("failed").Inc()
		return
	}
	m.rounds.WithLabelValues("ok").Inc()
	m.readers.Add(float64(readers))
	m.roundTime.Observe(took.Seconds())
}

// AppendTimes returns the durations in seconds of the appends to the log, fsync included.
func (s *Store) AppendTimes() prometheus.Histogram { return s.metrics.appendTime }

func (m *metrics) appended(entries, bytes int, took time.Duration) {
	m.appendTime.Observe(took.Seconds())
	m.appendEntries.Add(float64(entries))
	m.appendBytes.Add(float64(bytes))
}

func (m *metrics) ticked(err error) {
	label := "applied"
	if err != nil {
		label = "failed"
	}
	m.ticks.WithLabelValues(label).Inc()
}

func (m *metrics) late(by time.Duration) { m.expiryDelay.Observe(by.Seconds()) }

func (m *metrics) leaderSeen(before, now leaderView) {
	if now.id != "" && now.id != before.id {
		m.leaderChanges.Inc()
	}
}

// stateCollector reads raft's state at each scrape.
type stateCollector struct{ s *Store }

var stateDescs = struct {
	state, term, commit, applied, first, last, contact, peer, queue, free, wanted, snapshot, clock *prometheus.Desc

	diverged, mismatch, compared *prometheus.Desc
}{
	diverged: desc("diverged", "1 if this node's data differs from the majority's and it serves no requests."),
	mismatch: desc("data_mismatch", "1 if this node's data differs from another member's and no majority agrees."),
	compared: desc("comparison_last_success_timestamp_seconds",
		"When a majority last had this node's state; 0 = not since the start."),
	state:   desc("state", "1 for the state this node is in.", "state"),
	term:    desc("term", "The current term."),
	commit:  desc("commit_index", "The newest index known to be committed."),
	applied: desc("applied_index", "The newest index visible to readers of this node."),
	first:   desc("log_first_index", "The first index in the log."),
	last:    desc("log_last_index", "The last index in the log."),
	contact: desc("last_contact_seconds",
		"Time since this node's last contact with a leader; 0 on the leader, no sample before the first contact."),
	peer:  desc("peer_contact_seconds", "On the leader: age of the newest message a peer acknowledged.", "peer"),
	queue: desc("proposals_in_flight", "Proposals on their way through raft."),
	free:  desc("disk_free_bytes", "Free space on the data directory's disk, as last measured."),
	wanted: desc("disk_wanted_bytes",
		"Free space that the node should have for its next snapshot; it warns below that."),
	snapshot: desc("snapshot_index", "The index of the newest durable snapshot."),
	clock: prometheus.NewDesc("konsul_cluster_time_seconds",
		"Cluster time, by which everything with a TTL expires; exact on the leader, an estimate elsewhere.", nil, nil),
}

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("konsul_raft_"+name, help, labels, nil)
}

func oneIfError(err error) float64 {
	if err != nil {
		return 1
	}
	return 0
}

// Describe implements prometheus.Collector.
func (c *stateCollector) Describe(ch chan<- *prometheus.Desc) {
	d := &stateDescs
	for _, x := range []*prometheus.Desc{
		d.diverged, d.mismatch, d.compared, d.state, d.term, d.commit, d.applied, d.first, d.last, d.contact, d.peer,
		d.queue, d.free, d.wanted, d.snapshot, d.clock,
	} {
		ch <- x
	}
}

// Collect implements prometheus.Collector.
func (c *stateCollector) Collect(ch chan<- prometheus.Metric) {
	s, d := c.s, &stateDescs
	if !s.isUp() {
		return // not open yet
	}
	gauge := func(desc *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, v, labels...)
	}
	now := s.State()
	for _, name := range []string{"leader", "follower", "candidate", "shutdown"} {
		v := 0.0
		if name == now {
			v = 1
		}
		gauge(d.state, v, name)
	}
	gauge(d.diverged, oneIfError(s.Diverged()))
	gauge(d.mismatch, oneIfError(s.mismatch()))
	gauge(d.compared, float64(s.comparison.LastSuccess()))
	gauge(d.term, float64(s.Term()))
	gauge(d.commit, float64(s.CommitIndex()))
	gauge(d.applied, float64(s.AppliedIndex()))
	if first, err := s.logs.FirstIndex(); err == nil {
		gauge(d.first, float64(first))
	}
	gauge(d.last, float64(s.raft.LastIndex()))
	if contact := s.LastContact(); contact >= 0 {
		gauge(d.contact, contact.Seconds())
	}
	gauge(d.queue, float64(s.queue.slots.inUse()))
	space := s.disk.Space()
	gauge(d.free, float64(space.Free))
	gauge(d.wanted, float64(space.Wanted))
	gauge(d.snapshot, float64(s.fsm.SnapshotIndex()))
	gauge(d.clock, time.Duration(s.ClusterTime()).Seconds())
	if !s.isLeading() {
		return
	}
	for _, id := range s.voters() {
		if age, ok := s.PeerContact(string(id)); ok {
			gauge(d.peer, age.Seconds(), string(id))
		}
	}
}

// RegistryUsage returns the cost of the registry in the state that readers see, or 0 if the engine
// cannot be read, and Config.RegistryQuota.
func (s *Store) RegistryUsage() (used, quota uint64) {
	bytes, _ := s.db.RegistryBytes()
	return uint64(bytes), s.cfg.RegistryQuota
}
