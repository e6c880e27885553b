package v1

import (
	"cmp"
	"net/http"
	"time"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// server is a member of the cluster with its node of the catalog.
type server struct {
	cluster.Peer
	node *record.Node
}

// id returns the id by which Consul's clients know a server: the UUID of its node.
func (s *server) id() string { return cmp.Or(s.node.Uuid, s.ID) }

// servers returns the members and the index of the state with their names.
func (c serverCall) servers() ([]server, uint64, error) {
	peers, err := c.svc.Admin.Peers(c.Context(), c.Caller())
	if err != nil {
		return nil, 0, err
	}
	v, err := c.catalog()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	var all []server
	for _, p := range peers {
		all = append(all, server{p, v.node(p.ID)})
	}
	return all, v.Index(), nil
}

// raftConfiguration is GET /v1/operator/raft/configuration.
func (c serverCall) raftConfiguration() error {
	type raftServer struct {
		ID, Node, Address string
		Leader            bool
		ProtocolVersion   string
		Voter             bool
		LastIndex         uint64
	}
	members, index, err := c.servers()
	if err != nil {
		return err
	}
	list := []raftServer{}
	for _, m := range members {
		list = append(list, raftServer{m.id(), m.node.Name, m.Address, m.Leader, "3", m.Voter, m.AppliedIndex})
	}
	return c.reply(struct {
		Servers []raftServer
		Index   uint64
	}{list, index})
}

// serverNamed returns the id of the member that the parameters id and address name. One of them
// may be missing.
func (c serverCall) serverNamed() (string, error) {
	id := c.query.Get("id")
	addr := c.query.Get("address")
	members, _, err := c.servers()
	if err != nil {
		return "", err
	}
	for _, m := range members {
		hasID := id == "" || m.ID == id || m.id() == id
		hasAddress := addr == "" || m.Address == addr
		if hasID && hasAddress {
			return m.ID, nil
		}
	}
	return "", refuse500("%q is no server of this cluster: GET /v1/operator/raft/configuration lists them", id+addr)
}

// raftRemove is DELETE /v1/operator/raft/peer.
func (c serverCall) raftRemove() error {
	if (c.query.Get("id") == "") == (c.query.Get("address") == "") {
		return refuse("Must specify either ?id or ?address of the server to remove")
	}
	id, err := c.serverNamed()
	if err != nil {
		return err
	}
	return c.done(c.svc.Admin.Leave(c.Context(), c.Caller(), id))
}

// raftTransfer is POST /v1/operator/raft/transfer-leader.
func (c serverCall) raftTransfer() (err error) {
	var to string
	if c.query.Get("id")+c.query.Get("address") != "" {
		to, err = c.serverNamed()
		if err != nil {
			return err
		}
	}
	if _, err := c.svc.Admin.Transfer(c.Context(), c.Caller(), to); err != nil {
		return err
	}
	return c.reply(struct{ Success bool }{true})
}

// serverHealth is a server in the response of autopilotHealth.
type serverHealth struct {
	ID, Name, Address, SerfStatus, Version string
	Leader                                 bool
	LastContact                            string
	LastTerm, LastIndex                    uint64
	Healthy, Voter                         bool
	StableSince                            time.Time // zero: the state does not have it
}

// autopilotHealth is GET /v1/operator/autopilot/health.
func (c serverCall) autopilotHealth() error {
	members, _, err := c.servers()
	if err != nil {
		return err
	}
	report := struct {
		Healthy          bool
		FailureTolerance int
		Servers          []serverHealth
	}{true, 0, []serverHealth{}}
	peers := make([]cluster.Peer, 0, len(members))
	for _, m := range members {
		health := c.healthOf(m)
		report.Servers = append(report.Servers, health)
		report.Healthy = report.Healthy && health.Healthy
		peers = append(peers, m.Peer)
	}
	report.FailureTolerance = cluster.FailureTolerance(peers)
	status := http.StatusOK
	if !report.Healthy {
		status = http.StatusTooManyRequests
	}
	return c.replyWith(status, report)
}

func (c serverCall) healthOf(m server) serverHealth {
	h := serverHealth{
		ID:          m.id(),
		Name:        m.node.Name,
		Address:     m.Address,
		SerfStatus:  "alive",
		Version:     m.Version,
		Leader:      m.Leader,
		LastContact: (time.Duration(max(m.LastContactMS, 0)) * time.Millisecond).String(),
		LastTerm:    c.svc.Leader().Term,
		LastIndex:   m.AppliedIndex,
		Healthy:     m.Healthy && !m.Behind && !m.Stalled,
		Voter:       m.Voter,
	}
	if !m.Healthy {
		h.SerfStatus = "failed"
	}
	return h
}
