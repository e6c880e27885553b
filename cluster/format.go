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

// raiseFormat raises the format of the log to the newest one that every member reads.
func (r *reconciler) raiseFormat(ctx context.Context) error {
	if r.store.Format() >= logformat.Newest {
		return nil
	}
	servers := r.store.Servers()
	for id, info := range r.poller.askSome(ctx, servers, func(raftstore.Server) bool { return true }) {
		r.formats[id] = info.Format
	}
	r.changes.lock() // so that no node joins meanwhile
	defer r.changes.unlock()
	servers = r.store.Servers()
	format, who := r.formats.lowest(servers)
	if who != "" {
		r.notices.log(hclog.Info, "format",
			"the log keeps its format until every member reads a newer one: upgrade this member, or start or remove it",
			"node", who, "reads", format, "newest", logformat.Newest)
	}
	if format <= r.store.Format() {
		return nil
	}
	res, err := r.store.Apply(ctx, raftstore.Own("log format", &command.FormatRaise{Format: format}))
	if err != nil || !res.Succeeded { // entries have no effect while a restore is in progress
		return errors.Join(fmt.Errorf("the format of the log was not raised to %d: %v", format, res.GetCode()), err)
	}
	r.log.Info("raised the format of the log: nodes of earlier versions can no longer join", "format", format)
	return nil
}
