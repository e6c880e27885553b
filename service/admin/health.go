package admin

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
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// minHealthTimeout is the usual HealthTimeout, because probes expect a response within a second.
const minHealthTimeout = 800 * time.Millisecond

// Monitoring returns the permission for this node's health report and metrics.
func (a *Admin) Monitoring() permission.Permission {
	if a.cfg.MetricsPublic {
		return permission.Open
	}
	return permission.On(acl.Cluster, acl.Read)
}

// Health returns this node's health within HealthTimeout. An unhealthy node is not an error. It
// needs the permission of Monitoring, and no leader.
func (a *Admin) Health(ctx context.Context, c *request.Caller) (wire.Health, error) {
	if err := request.Require(c, a.Monitoring()); err != nil {
		return wire.Health{}, err
	}
	peersCtx, cancel := context.WithTimeout(ctx, a.cfg.HealthTimeout)
	defer cancel()
	asked := make(chan []wire.Peer, 1)
	go func() { asked <- a.cluster.Peers(peersCtx) }() // this and ownHealth may each take HealthTimeout
	h := a.ownHealth(ctx, c)
	peers := <-asked
	h.Raft.FailureTolerance = cluster.FailureTolerance(peers)
	if err := cluster.CheckVoters(peers); err != nil && h.Status == wire.NodeHealthy {
		h.Status = wire.NodeDegraded
		h.Reason = err.Error()
	}
	return h, nil
}

// OwnHealth is Health without the faults of other voters, and without the failure tolerance.
func (a *Admin) OwnHealth(ctx context.Context, c *request.Caller) (wire.Health, error) {
	if err := request.Require(c, a.Monitoring()); err != nil {
		return wire.Health{}, err
	}
	return a.ownHealth(ctx, c), nil
}

func (a *Admin) ownHealth(ctx context.Context, c *request.Caller) wire.Health {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.HealthTimeout)
	defer cancel()
	check := a.startEngineCheck()
	readyErr := a.ready(ctx)
	engine, hangErr := check.wait(ctx)
	if hangErr != nil {
		engine.history = a.node.History().CachedReport()
	}
	h := wire.Health{Persistence: a.persistenceHealth(engine), Raft: a.raftHealth()}
	if a.cfg.Warnings != nil {
		h.Warnings = a.cfg.Warnings()
	}
	used, quota := h.Persistence.RegistryBytes, h.Persistence.RegistryQuotaBytes
	if quota > 0 && used > command.AlmostFull(quota) {
		warning := fmt.Sprintf("the registry takes %d of %d bytes, so long outputs of checks are cut: %s",
			used, quota, apierror.QuotaAdvice)
		h.Warnings = append(slices.Clip(h.Warnings), warning)
	}
	if warning := a.node.Disk().Space().Warning(); warning != "" {
		h.Warnings = append(slices.Clip(h.Warnings), warning)
	}
	if engine.history.Shortened {
		overflow := engine.history.Overflow
		if overflow != nil && !c.Allows(permission.OnNamed(acl.Keys, acl.Read).For(overflow.Folder)) {
			overflow = nil // the names of keys are not for everyone who monitors
		}
		h.Warnings = append(slices.Clip(h.Warnings), raftstore.HistoryShortened(overflow))
	}
	h.Status, h.Reason = a.diagnose(h, readyErr, hangErr)
	return h
}

// diagnose returns the status of a health report, and its most serious reason.
func (a *Admin) diagnose(h wire.Health, ready, hang error) (status, reason string) {
	degraded := cmp.Or(a.node.Degraded(), hang)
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
	if a.cfg.Trouble != nil {
		trouble = a.cfg.Trouble()
	}
	if err := cmp.Or(ready, degraded, a.node.Disk().CheckFreeSpace(), trouble); err != nil {
		return wire.NodeDegraded, err.Error()
	}
	return wire.NodeHealthy, ""
}

func (a *Admin) persistenceHealth(engine engineReport) wire.PersistenceHealth {
	node, kind := a.node, a.cfg.PersistenceType
	history, disk := engine.history, engine.disk
	counts := node.Counts()
	return wire.PersistenceHealth{
		Enabled: kind != "memory", Type: kind, Healthy: !engine.failed,
		DiskUsageBytes: disk.Total(), Disk: disk, NumKeys: counts.Keys, NumServices: counts.Services,
		RegistryBytes: engine.registryBytes, RegistryQuotaBytes: engine.registryQuota,
		History: wire.HistoryHealth{
			OldestIndex:       history.Oldest,
			Seconds:           int64(history.Age().Seconds()),
			Bytes:             history.Bytes,
			LimitBytes:        history.Limit,
			QuietOldestIndex:  history.QuietOldest,
			QuietSeconds:      int64(history.QuietAge().Seconds()),
			Shortened:         history.Shortened,
			RetentionSeconds:  int64(history.Retention.Seconds()),
			Fetching:          history.Fetching,
			FullBackupIndex:   history.FullBackup,
			IncrementPossible: history.FullBackup > 0 && history.FullBackup >= history.Oldest,
		},
	}
}

// engineReads reports whether the newest version can be opened, if there is one.
func (a *Admin) engineReads() bool {
	index := a.backend.Published()
	if index == 0 {
		return true
	}
	v, err := a.node.ViewAt(index)
	if err == nil {
		v.Close()
	}
	return err == nil
}

// Raft returns this node's part of the health report, without the failure tolerance. It sends no
// request to another node. It needs read access to an agent.
func (a *Admin) Raft(c *request.Caller) (wire.RaftHealth, error) {
	if err := request.Check(c, permission.OnEach(acl.Read, acl.Agents)); err != nil {
		return wire.RaftHealth{}, err
	}
	return a.raftHealth(), nil
}

func (a *Admin) raftHealth() wire.RaftHealth {
	node, leader := a.node, a.backend.Leader()
	state := node.State()
	return wire.RaftHealth{
		Healthy: !strings.EqualFold(state, "shutdown"), NodeID: a.backend.NodeID(), State: state,
		LeaderID: leader.ID, Term: leader.Term, CommitIndex: node.CommitIndex(), AppliedIndex: node.AppliedIndex(),
		LastContactMS: leader.LastContact.Milliseconds(),
	}
}

// Withdraw makes the node not ready, so that load balancers choose other nodes. All requests
// continue to work.
func (a *Admin) Withdraw() { a.withdrawn.Store(true) }

// Ready returns an error with a RetryAfter if this node should not get requests. Anyone may call
// it.
func (a *Admin) Ready(ctx context.Context) error {
	if err := a.ready(ctx); err != nil {
		return apierror.NotReady(err)
	}
	return nil
}

func (a *Admin) ready(ctx context.Context) error {
	if a.withdrawn.Load() || a.backend.Draining() {
		return apierror.ErrDraining
	}
	if err := cmp.Or(a.cluster.Fault(), a.node.Stalled()); err != nil {
		return err
	}
	if leader := a.backend.Leader(); !leader.Known { // Node.Ready would wait for one
		if leader.Term == 0 {
			return fmt.Errorf("%w: this node is not in a cluster yet; see GET /cluster/status", raftstore.ErrNoLeader)
		}
		return raftstore.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.HealthTimeout)
	defer cancel()
	if err := a.node.Ready(ctx); err != nil {
		return err
	}
	return a.node.HistoryReady()
}

// Collectors returns the metrics of this node's version and of the directories outside its engine.
func (a *Admin) Collectors() []prometheus.Collector {
	cfg := &a.cfg
	all := []prometheus.Collector{prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "konsul_build_info", Help: "Always 1; the labels have the version.",
		ConstLabels: prometheus.Labels{"version": cfg.Version, "goversion": runtime.Version()},
	}, func() float64 { return 1 })}
	dirs := map[string][]string{
		"raft": {cfg.RaftDir}, "snapshots": {cfg.SnapshotDir, cfg.ReplacedDir}, "backups": {cfg.BackupDir},
	}
	for kind, paths := range dirs {
		if paths[0] == "" {
			continue
		}
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "konsul_persistence_database_size_bytes", Help: mvcc.DatabaseSizeHelp,
			ConstLabels: prometheus.Labels{"type": kind},
		}, func() (size float64) {
			for _, dir := range paths {
				size += float64(filesys.Usage(dir))
			}
			return size
		}))
	}
	return all
}
