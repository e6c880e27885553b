package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

// healthTimeout bounds the checks of this node, because probes expect a response within a second.
const healthTimeout = 800 * time.Millisecond

// Monitoring returns the permission for this node's health report and metrics.
func (a *Admin) Monitoring() Permission {
	if a.s.cfg.MetricsPublic {
		return Open
	}
	return On(acl.Cluster, acl.Read)
}

// Health returns this node's health within HealthTimeout. An unhealthy node is not an error. It
// needs the permission of Monitoring, and no leader.
func (a *Admin) Health(ctx context.Context, c *Caller) (wire.Health, error) {
	if err := c.require(a.Monitoring()); err != nil {
		return wire.Health{}, err
	}
	peersCtx, cancel := context.WithTimeout(ctx, a.s.cfg.HealthTimeout)
	defer cancel()
	asked := make(chan []wire.Peer, 1)
	go func() { asked <- a.s.cluster.Peers(peersCtx) }() // this and ready may each take HealthTimeout
	h := wire.Health{Persistence: a.persistenceHealth(), Raft: a.raftHealth()}
	if a.s.cfg.Warnings != nil {
		h.Warnings = a.s.cfg.Warnings()
	}
	if used, quota := h.Persistence.RegistryBytes, h.Persistence.RegistryQuotaBytes; quota > 0 && used > command.AlmostFull(quota) {
		h.Warnings = append(slices.Clip(h.Warnings), fmt.Sprintf("the registry takes %d of %d bytes, so long outputs of checks are cut: %s", used, quota, quotaAdvice))
	}
	history, _ := a.s.node.History() // persistenceHealth has reported an error
	if history.HotKey != nil {
		h.Warnings = append(slices.Clip(h.Warnings), c.historyWarning(history.HotKey, "give the node more memory"))
	}
	if history.HeavyKey != nil {
		h.Warnings = append(slices.Clip(h.Warnings), c.historyWarning(history.HeavyKey, "raise persistence.history_share"))
	}
	ready := a.ready(ctx)
	peers := <-asked
	h.Raft.FailureTolerance = cluster.FailureTolerance(peers)
	h.Status, h.Reason = a.diagnose(h, ready, peers)
	return h, nil
}

// historyWarning says that a stored key shortens the history. The health report may be public, so
// the warning has the name only if the caller could also list it.
func (c *Caller) historyWarning(stored []byte, remedy string) string {
	visible := c.Allows(OnAll(acl.Services, acl.Read)) && c.seesNodeChecks()
	if key, ok := keys.UserKey(stored); ok {
		visible = c.Allows(OnNamed(acl.Keys, acl.List).For(key))
	}
	name := "a record (the node's log has its name)"
	if visible {
		name = keys.Describe(stored)
	}
	return name + " has so many versions that it shortens the history of all keys: write it less often, or " + remedy
}

// diagnose returns the status of a health report, and its most serious reason.
func (a *Admin) diagnose(h wire.Health, ready error, peers []wire.Peer) (status, reason string) {
	degraded := a.s.node.Degraded()
	switch {
	case !h.Persistence.Healthy:
		return wire.NodeUnhealthy, "the engine does not respond"
	case !h.Raft.Healthy:
		return wire.NodeUnhealthy, "the raft node is not running"
	case errors.Is(ready, raftstore.ErrDiverged):
		return wire.NodeUnhealthy, ready.Error()
	case ready != nil && degraded != nil:
		return wire.NodeDegraded, ready.Error() + "; " + degraded.Error()
	}
	var trouble error
	if a.s.cfg.Trouble != nil {
		trouble = a.s.cfg.Trouble()
	}
	if err := cmp.Or(ready, degraded, a.s.node.CheckFreeSpace(), trouble, cluster.CheckVoters(peers)); err != nil {
		return wire.NodeDegraded, err.Error()
	}
	return wire.NodeHealthy, ""
}

func (a *Admin) persistenceHealth() wire.PersistenceHealth {
	node, kind := a.s.node, a.s.cfg.PersistenceType
	usage, usageErr := node.Usage()
	history, historyErr := node.History()
	disk, counts := withEngine(a.directories(), usage), node.Counts()
	used, quota := node.RegistryUsage()
	return wire.PersistenceHealth{
		Enabled: kind != "memory", Type: kind, Healthy: usageErr == nil && historyErr == nil && a.engineReads(),
		DiskUsageBytes: disk.Total(), Disk: disk, NumKeys: counts.Keys, NumServices: counts.Services,
		RegistryBytes: used, RegistryQuotaBytes: quota,
		History: wire.HistoryHealth{
			OldestIndex: history.Oldest, Seconds: int64(history.Age.Seconds()), Bytes: history.Bytes, LimitBytes: history.Limit,
			FullBackupIndex: history.FullBackup, IncrementPossible: history.FullBackup > 0 && history.FullBackup >= history.Oldest,
		},
	}
}

// engineReads reports whether the newest version can be opened, if there is one.
func (a *Admin) engineReads() bool {
	index := a.s.node.Published()
	if index == 0 {
		return true
	}
	v, err := a.s.node.ViewAt(index)
	if err == nil {
		v.Close()
	}
	return err == nil
}

// Raft returns this node's part of the health report, without the failure tolerance. It sends no
// request to another node. It needs cluster: read.
func (a *Admin) Raft(c *Caller) (wire.RaftHealth, error) {
	if err := c.require(On(acl.Cluster, acl.Read)); err != nil {
		return wire.RaftHealth{}, err
	}
	return a.raftHealth(), nil
}

func (a *Admin) raftHealth() wire.RaftHealth {
	node, leader := a.s.node, a.s.Leader()
	state := node.State()
	return wire.RaftHealth{
		Healthy: !strings.EqualFold(state, "shutdown"), NodeID: node.NodeID(), State: state,
		LeaderID: leader.ID, Term: leader.Term, CommitIndex: node.CommitIndex(), AppliedIndex: node.AppliedIndex(),
		LastContactMS: leader.LastContact.Milliseconds(),
	}
}

// Ready returns an error with a RetryAfter if this node should not get requests. Anyone may call
// it.
func (a *Admin) Ready(ctx context.Context) error {
	if err := a.ready(ctx); err != nil {
		return notReady(err)
	}
	return nil
}

func (a *Admin) ready(ctx context.Context) error {
	if a.s.withdrawn.Load() || a.s.Draining() {
		return ErrDraining
	}
	if err := a.s.cluster.Fault(); err != nil {
		return err
	}
	if leader := a.s.Leader(); !leader.Known { // Node.Ready would wait for one
		if leader.Term == 0 {
			return fmt.Errorf("%w: this node is not in a cluster yet; see GET /cluster/status", raftstore.ErrNoLeader)
		}
		return raftstore.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, a.s.cfg.HealthTimeout)
	defer cancel()
	return a.s.node.Ready(ctx)
}

// Collectors returns the metrics of this node's version, its watches, and the directories outside
// its engine.
func (a *Admin) Collectors() []prometheus.Collector {
	cfg := &a.s.cfg
	all := []prometheus.Collector{prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "konsul_build_info", Help: "Always 1; the labels have the version.",
		ConstLabels: prometheus.Labels{"version": cfg.Version, "goversion": runtime.Version()},
	}, func() float64 { return 1 })}
	all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "konsul_watchers", Help: "Open watches."},
		func() float64 { return float64(a.s.OpenWatches()) }))
	for kind, dir := range map[string]string{"raft": cfg.RaftDir, "snapshots": cfg.SnapshotDir, "backups": cfg.BackupDir} {
		if dir == "" {
			continue
		}
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "konsul_persistence_database_size_bytes", Help: mvcc.DatabaseSizeHelp,
			ConstLabels: prometheus.Labels{"type": kind},
		}, func() float64 { return float64(filesys.Usage(dir)) }))
	}
	return all
}
