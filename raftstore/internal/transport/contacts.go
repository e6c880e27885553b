package transport

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// reportAfter is how long a member does not respond before this is logged: restarts and
	// elections take less.
	reportAfter = 3 * time.Second
	// reportAgain is the pause before the log names an unresponsive member again.
	reportAgain = time.Minute
)

// contacts logs which members do not respond to this node's heartbeats and requests for votes. Only
// a leader and a candidate send any, so usually only one node logs this. NewLogger lowers Raft's
// own lines about each failed message to Debug.
type contacts struct {
	log hclog.Logger

	mu       sync.Mutex
	members  map[raft.ServerID]*contact
	loggedAt time.Time // the last line
}

type contact struct {
	addr   raft.ServerAddress
	since  time.Time // when the first call since the last response began; zero = it responds
	calls  int       // in progress
	ended  time.Time // when the last call ended
	err    error     // of the last call that failed
	logged bool      // the log says that it does not respond
}

// unresponsiveFor returns how long a member has not responded. It counts only the time up to the
// end of the last call.
func (m *contact) unresponsiveFor() time.Duration {
	switch {
	case m.since.IsZero():
		return 0
	case m.calls > 0:
		return time.Since(m.since)
	}
	return m.ended.Sub(m.since)
}

func newContacts(log hclog.Logger) *contacts {
	return &contacts{log: log, members: map[raft.ServerID]*contact{}}
}

// call sends a message to a member and notes whether it responds.
func (c *contacts) call(id raft.ServerID, addr raft.ServerAddress, send func() error) error {
	c.begin(id, addr)
	err := send()
	c.end(id, err)
	return err
}

func (c *contacts) begin(id raft.ServerID, addr raft.ServerAddress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members[id]
	if m == nil {
		m = &contact{}
		c.members[id] = m
	}
	m.addr = addr
	m.calls++
	if m.since.IsZero() {
		m.since = time.Now()
	}
}

func (c *contacts) end(id raft.ServerID, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members[id] // the record stays while there are calls
	m.calls--
	m.ended = time.Now()
	if err != nil {
		m.err = err
		return
	}
	if m.logged {
		c.log.Info(string(id)+" responds again", "node", id, "after", time.Since(m.since).Round(time.Second))
	}
	m.since = time.Time{}
	m.err = nil
	m.logged = false
	if m.calls > 0 { // heartbeats and requests for votes may overlap
		m.since = m.ended
	}
}

// forget drops all records on a follower: its leader calls the members now.
func (c *contacts) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members {
		m.since = time.Time{}
		m.err = nil
		m.logged = false
	}
}

// report logs the members that do not respond: at once when there is another one, then once a
// minute. servers is the configuration.
func (c *contacts) report(servers []raft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var unresponsive []raft.ServerID
	another := false
	voters := 0
	votes := 0
	for _, s := range servers {
		down := false
		if m := c.members[s.ID]; m != nil && m.unresponsiveFor() >= reportAfter {
			down = true
			another = another || !m.logged
			m.logged = true
			unresponsive = append(unresponsive, s.ID)
		}
		if s.Suffrage == raft.Voter {
			voters++
			if !down {
				votes++
			}
		}
	}
	maps.DeleteFunc(c.members, func(id raft.ServerID, m *contact) bool {
		return m.calls == 0 && !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == id })
	})
	if len(unresponsive) == 0 || (!another && time.Since(c.loggedAt) < reportAgain) {
		return
	}
	c.loggedAt = time.Now()
	level, text := hclog.Warn, describeUnresponsive(unresponsive)
	if votes <= voters/2 {
		level, text = hclog.Error, "no majority: "+text
	}
	longest := slices.MinFunc(unresponsive, func(a, b raft.ServerID) int {
		return c.members[a].since.Compare(c.members[b].since)
	})
	args := []any{"for", time.Since(c.members[longest].since).Round(time.Second)}
	for _, id := range unresponsive {
		m := c.members[id]
		args = append(args, string(id), cmp.Or(errorText(m.err), "no response from "+string(m.addr)))
	}
	c.log.Log(level, text, args...)
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// describeUnresponsive returns a text such as "n1, n2 and n3 do not respond".
func describeUnresponsive(ids []raft.ServerID) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = string(id)
	}
	last := len(names) - 1
	if last == 0 {
		return names[0] + " does not respond"
	}
	return strings.Join(names[:last], ", ") + " and " + names[last] + " do not respond"
}

// watchContacts reports until the transport is closed.
func (t *Transport) watchContacts() {
	r := t.node.Load().raft
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-t.stop:
			return
		}
		if _, leader := r.LeaderWithID(); leader != "" && r.State() == raft.Follower {
			t.contacts.forget()
			continue
		}
		t.contacts.report(r.GetConfiguration().Configuration().Servers)
	}
}
