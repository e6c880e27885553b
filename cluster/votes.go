package cluster

import (
	"fmt"
	"slices"

	"github.com/neogan74/konsul/internal/failpoint"
)

// votes is the acceptor of a single-decree Paxos, in which the nodes agree on the cluster to form.
// Promises and accepted values are on disk before they are sent.
type votes struct {
	dir string

	mu    failpoint.Mutex
	state stateFile
}

func openVotes(dir string) (*votes, error) {
	s, err := loadState(dir)
	return &votes{dir: dir, state: s}, err
}

// less orders ballots.
func (b Ballot) less(o Ballot) bool {
	return b.Round < o.Round || (b.Round == o.Round && b.Node < o.Node)
}

// member returns the member with that id, or nil.
func (v *BootstrapValue) member(id string) *BootstrapMember {
	if v == nil {
		return nil
	}
	for i := range v.Members {
		if v.Members[i].ID == id {
			return &v.Members[i]
		}
	}
	return nil
}

// has reports whether a node is one of the members, with the same data directory.
func (v *BootstrapValue) has(id, incarnation string) bool {
	member := v.member(id)
	return member != nil && member.Incarnation == incarnation
}

// response returns a response with the acceptor's state.
func (v *votes) response(ok bool, reason string) BootstrapResponse {
	return BootstrapResponse{
		OK: ok, Reason: reason, Promised: v.state.Promised, Accepted: v.state.Accepted,
		Value: v.state.Value, Decided: v.state.Decided,
	}
}

// prepare promises to accept nothing below the ballot and returns the value that was accepted
// before.
func (v *votes) prepare(b Ballot) (BootstrapResponse, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state.Decided {
		return v.response(false, "already decided"), nil
	}
	if !v.state.Promised.less(b) && v.state.Promised != b {
		return v.response(false, "promised to "+v.state.Promised.Node), nil
	}
	next := v.state
	next.Promised = b
	if err := v.commit(next); err != nil {
		return BootstrapResponse{}, err
	}
	return v.response(true, ""), nil
}

// accept votes for the value, unless a later ballot was promised.
func (v *votes) accept(b Ballot, value *BootstrapValue) (BootstrapResponse, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state.Decided {
		return v.response(false, "already decided"), nil
	}
	if b.less(v.state.Promised) {
		return v.response(false, "promised to "+v.state.Promised.Node), nil
	}
	next := v.state
	next.Promised = b
	next.Accepted = b
	next.Value = value
	if err := v.commit(next); err != nil {
		return BootstrapResponse{}, err
	}
	return v.response(true, ""), nil
}

// decide stores the value that a majority has accepted.
func (v *votes) decide(value *BootstrapValue) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state.Decided {
		if v.state.Value.ClusterID != value.ClusterID {
			return fmt.Errorf("cluster %s was decided here, not %s", v.state.Value.ClusterID, value.ClusterID)
		}
		return nil
	}
	next := v.state
	next.Value = value
	next.Decided = true
	return v.commit(next)
}

// decided returns the decided value, or nil.
func (v *votes) decided() *BootstrapValue {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.state.Decided {
		return nil
	}
	return v.state.Value
}

// current returns a copy of the stored state.
func (v *votes) current() stateFile {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state
}

// remember stores the addresses of the other members.
func (v *votes) remember(others []string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if slices.Equal(v.state.Others, others) {
		return nil
	}
	next := v.state
	next.Others = others
	return v.commit(next)
}

func (v *votes) commit(next stateFile) error {
	if err := next.save(v.dir); err != nil {
		return err
	}
	v.state = next
	return nil
}
