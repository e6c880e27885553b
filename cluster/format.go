package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/raftstore"
)

// knownFormats has the newest format of the log that each member reads, by node id, from its last
// response during this node's leadership. A member without an entry keeps the format from rising.
type knownFormats map[string]uint32

func (k knownFormats) of(id string) uint32 { return max(k[id], logformat.First) }

// lowest returns the newest format that all servers read, and a server that reads no newer one.
func (k knownFormats) lowest(servers []raftstore.Server) (format uint32, who string) {
	format = logformat.Newest
	for _, s := range servers {
		if f := k.of(s.ID); f < format {
			format, who = f, s.ID
		}
	}
	return format, who
}

// checkFormat refuses a node that cannot read the log's format. A request of an operator has no
// format and is not checked.
func (m *Manager) checkFormat(req JoinRequest) error {
	reads, format := req.Format, m.store.Format()
	if req.Incarnation == "" || reads >= format {
		return nil
	}
	return &InvalidError{Field: "format", Why: fmt.Sprintf("node %s reads the log up to format %d, and the log of this cluster has format %d: "+
		"install Konsul %s, the version of the leader, or a later one on it", req.NodeID, reads, format, m.cfg.Version)}
}

// raiseFormat raises the format of the log to the newest one that every member reads.
func (m *Manager) raiseFormat(ctx context.Context, known knownFormats) error {
	if m.store.Format() >= logformat.Newest {
		return nil
	}
	servers, err := m.store.Servers()
	if err != nil {
		return fmt.Errorf("reading configuration: %w", err)
	}
	for id, info := range m.askSome(ctx, servers, func(raftstore.Server) bool { return true }) {
		known[id] = info.Format
	}
	m.changeMu.Lock() // so that no node joins meanwhile
	defer m.changeMu.Unlock()
	servers, err = m.store.Servers()
	if err != nil {
		return fmt.Errorf("reading configuration: %w", err)
	}
	format, who := known.lowest(servers)
	if who != "" {
		m.notices.log(hclog.Info, "format", "the log keeps its format until every member reads a newer one: upgrade this member, or start or remove it",
			"node", who, "reads", format, "newest", logformat.Newest)
	}
	if format <= m.store.Format() {
		return nil
	}
	res, err := m.store.Apply(ctx, command.Type_TYPE_FORMAT_RAISE, &command.FormatRaise{Format: format}, "")
	if err != nil || !res.Succeeded { // entries have no effect while a restore is in progress
		return errors.Join(fmt.Errorf("the format of the log was not raised to %d: %v", format, res.GetCode()), err)
	}
	m.log.Info("raised the format of the log: nodes of earlier versions can no longer join", "format", format)
	return nil
}
