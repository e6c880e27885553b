package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// reconciler does the leader's background work. It keeps the cluster's id in the replicated state,
// raises the format of the log (format.go), keeps exactly one member record for each server of the
// Raft configuration, and gives votes to nodes that have caught up (promote.go).
type reconciler struct {
	*env
	store   reconcilerStore
	members *memberTable
	poller  *poller
	changes *changeLock

	// Only the goroutine of run uses these.
	formats  knownFormats
	progress progress
}

// reconcilerStore is the part of the store that a reconciler uses.
type reconcilerStore interface {
	memberStore
	IsLeader() bool
	LeaderChanges() <-chan struct{}
	Removed() bool
	AppliedIndex() uint64
	Format() uint32
	FSM() *fsm.FSM
	Promote(ctx context.Context, id string) error
}

// run reconciles whenever this node leads, until ctx ends.
func (r *reconciler) run(ctx context.Context) {
	for {
		elected := r.store.LeaderChanges()
		busy := false
		if r.store.IsLeader() && !r.store.Removed() {
			var err error
			busy, err = r.reconcile(ctx)
			if err != nil && ctx.Err() == nil {
				r.notices.log(hclog.Warn, "reconcile",
					"cannot update the member records or votes; trying again", "error", err)
			}
		} else {
			clear(r.formats) // a member may be started with an earlier version before this node leads again
		}
		var err error
		if busy {
			err = sleep.For(ctx, r.time.reconcile)
		} else { // until something changes; the interval is for missed notifications
			r.progress = progress{}
			err = pauseOr(ctx, r.time.idle, elected, r.changes.changed)
		}
		if err != nil {
			return
		}
	}
}

// reconcile does one pass. busy says that another one is needed soon.
func (r *reconciler) reconcile(ctx context.Context) (busy bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.time.forward)
	defer cancel()
	if r.store.FSM().ClusterID() == "" {
		init := &command.ClusterInit{ClusterId: r.store.ClusterID()}
		if _, err := r.store.Apply(ctx, raftstore.Own("new cluster", init)); err != nil {
			return true, fmt.Errorf("recording cluster id: %w", err)
		}
	}
	if err := r.raiseFormat(ctx); err != nil {
		return true, err
	}
	servers, records, err := r.members.configuration()
	if err != nil {
		return true, err
	}
	if reconciled(servers, records) {
		return false, nil
	}
	return true, r.reconcileMembers(ctx, servers, records)
}

// reconciled reports whether every server has a correct record and the vote that it should have,
// and there are no other records.
func reconciled(servers []raftstore.Server, records map[string]*record.Member) bool {
	for _, s := range servers {
		rec := records[s.ID]
		if rec == nil || rec.RaftAddress != s.Address {
			return false
		}
		if rec.WantVoter && !s.Voter {
			return false
		}
	}
	return len(records) == len(servers)
}

func (r *reconciler) reconcileMembers(
	ctx context.Context, servers []raftstore.Server, records map[string]*record.Member,
) error {
	// The requests take up to a second, so the lock is taken after them.
	infos := r.poller.askSome(ctx, servers, func(s raftstore.Server) bool {
		rec := records[s.ID]
		return rec == nil || (!s.Voter && rec.WantVoter)
	})
	r.changes.lock()
	defer r.changes.unlock()
	// A join or leave may have changed the configuration.
	servers, records, err := r.members.configuration()
	if err != nil {
		return err
	}
	if err := r.fixRecords(ctx, servers, records, infos); err != nil {
		return err
	}
	return r.promote(ctx, servers, records, infos)
}

// fixRecords updates the member records from the Raft configuration, which decides who is a member
// and at which Raft address.
func (r *reconciler) fixRecords(
	ctx context.Context, servers []raftstore.Server, records map[string]*record.Member, infos map[string]nodeInfo,
) error {
	in := map[string]bool{}
	for _, s := range servers {
		in[s.ID] = true
		want := &command.MemberSet{Id: s.ID, RaftAddress: s.Address}
		if rec := records[s.ID]; rec != nil {
			want.ApiAddress = rec.ApiAddress
			want.WantVoter = rec.WantVoter
			want.Incarnation = rec.Incarnation
		} else if initialMember := r.members.initial(s.ID); initialMember != nil && s.Voter {
			want.ApiAddress = initialMember.APIAddress
			want.WantVoter = true
			want.Incarnation = initialMember.Incarnation
		} else if info, ok := infos[s.ID]; ok && s.Voter {
			want.ApiAddress = info.APIAddress
			want.WantVoter = true
			want.Incarnation = info.Incarnation
		} else {
			continue // the node announces its addresses later
		}
		_, err := r.members.setRecord(ctx, records[s.ID], want)
		if err != nil {
			return err
		}
	}
	for id := range records {
		if in[id] {
			continue
		}
		if err := r.members.dropRecord(ctx, id); err != nil {
			return err
		}
	}
	return nil
}
