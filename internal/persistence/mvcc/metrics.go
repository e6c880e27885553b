package mvcc

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/persistence/history"
)

// The operations that are counted and timed.
const (
	opGet         = "get"
	opScan        = "scan"
	opCommit      = "commit"
	opSet         = "set"
	opDelete      = "delete"
	opChanges     = "changes"
	opSnapshot    = "snapshot"
	opReplace     = "replace"
	opDigest      = "digest"
	opMakeDurable = "make_durable"
	opCompact     = "compact"
	opGC          = "gc"
)

type metrics struct {
	reg        prometheus.Registerer
	vectors    []prometheus.Collector
	registered []prometheus.Collector
	done       map[string]prometheus.Counter
	failed     map[string]prometheus.Counter
	seconds    map[string]prometheus.Observer
}

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		reg: reg, done: map[string]prometheus.Counter{},
		failed: map[string]prometheus.Counter{}, seconds: map[string]prometheus.Observer{},
	}
	operations := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "konsul_persistence_operations_total", Help: "Operations on the engine.",
	}, []string{"operation", "status"})
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "konsul_persistence_operation_duration_seconds",
		Help:    "Duration of operations on the engine; for set and delete, of the commits that contain them.",
		Buckets: prometheus.ExponentialBuckets(2e-6, 4, 13), // 2 us to 33 s
	}, []string{"operation"})
	ops := []string{
		opGet, opScan, opCommit, opSet, opDelete, opChanges,
		opSnapshot, opReplace, opDigest, opMakeDurable, opCompact, opGC,
	}
	for _, op := range ops {
		m.seconds[op] = seconds.WithLabelValues(op)
		m.done[op] = operations.WithLabelValues(op, "success")
		m.failed[op] = operations.WithLabelValues(op, "error")
	}
	m.vectors = []prometheus.Collector{operations, seconds}
	return m
}

// register registers the metrics of an open engine, if there is a registerer. After an error
// the caller must still call unregister.
func (m *metrics) register(db *DB) error {
	if m.reg == nil {
		return nil
	}
	for _, c := range append(gauges(db), m.vectors...) {
		if err := m.reg.Register(c); err != nil {
			return fmt.Errorf("registering metrics: %w", err)
		}
		m.registered = append(m.registered, c)
	}
	return nil
}

// DatabaseSizeHelp is the help text of konsul_persistence_database_size_bytes.
// Other packages add sizes with types of their own.
const DatabaseSizeHelp = "Bytes on disk, by type of file."

func gauges(db *DB) []prometheus.Collector {
	gauge := func(name, help string, fn func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, fn)
	}
	size := func(kind string, of func(Usage) int64) prometheus.Collector {
		opts := prometheus.GaugeOpts{
			Name:        "konsul_persistence_database_size_bytes",
			Help:        DatabaseSizeHelp,
			ConstLabels: prometheus.Labels{"type": kind},
		}
		return prometheus.NewGaugeFunc(opts, func() float64 {
			u, err := db.Usage()
			if err != nil {
				return 0
			}
			return float64(of(u))
		})
	}
	return []prometheus.Collector{
		size("sst", func(u Usage) int64 { return u.SST }),
		size("vlog", func(u Usage) int64 { return u.VLog }),
		size("mem", func(u Usage) int64 { return u.Mem }),
		size("history", func(u Usage) int64 { return u.History }),
		gauge("konsul_persistence_history_seconds", "How far back the history has all changes of keys.",
			func() float64 {
				report, _ := db.history.Report() // empty after an error
				return report.Age().Seconds()
			}),
		gauge("konsul_persistence_history_quiet_seconds",
			"How far back the history has the changes of rarely written keys.",
			func() float64 {
				report, _ := db.history.Report()
				return report.QuietAge().Seconds()
			}),
		gauge("konsul_persistence_history_shortened",
			"1 if the history has lost quiet changes that are younger than the retention.",
			func() float64 {
				report, _ := db.history.Report()
				if report.Shortened {
					return 1
				}
				return 0
			}),
		gauge("konsul_persistence_durable_index", "Everything up to this index survives a power cut without the log.",
			func() float64 { return float64(db.DurableIndex()) }),
		gauge("konsul_persistence_floor_index",
			"Oldest index whose state is in the engine's tables. Older ones are in the history.",
			func() float64 { return float64(db.Watermark()) }),
		gauge("konsul_persistence_unverified_bytes", "Bytes of tables that are not verified yet.",
			func() float64 { return float64(db.store.Unverified()) }),
		gauge("konsul_persistence_keys", "User keys.", func() float64 { return float64(db.Counts().Keys) }),
		gauge("konsul_persistence_services", "Services.", func() float64 { return float64(db.Counts().Services) }),
	}
}

func (m *metrics) unregister() {
	for _, c := range m.registered {
		m.reg.Unregister(c)
	}
}

// time measures op until the returned function is called: `defer m.time(op)(&err)`.
func (m *metrics) time(op string) func(*error) {
	begin := time.Now()
	return func(err *error) { m.observe(op, begin, *err) }
}

func (m *metrics) observe(op string, begin time.Time, err error) {
	m.seconds[op].Observe(time.Since(begin).Seconds())
	if err != nil {
		m.failed[op].Inc()
		return
	}
	m.done[op].Inc()
}

// committed counts a commit and its changes. A set takes as long as the commit that it shares with
// others, which is measured once for all of them.
func (m *metrics) committed(begin time.Time, changes []history.Change) {
	deletes := 0
	for _, c := range changes {
		if c.Deleted {
			deletes++
		}
	}
	m.observe(opCommit, begin, nil)
	took := time.Since(begin).Seconds()
	m.shared(opSet, len(changes)-deletes, took)
	m.shared(opDelete, deletes, took)
}

func (m *metrics) shared(op string, n int, seconds float64) {
	if n > 0 {
		m.done[op].Add(float64(n))
		m.seconds[op].Observe(seconds)
	}
}
