package fsmtest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Lease is the model of a lease: its deadline, that of its entry in the index, and the output of a
// check if it is not in the check's record.
type Lease struct {
	Deadline, Indexed int64
	Output            *string
	// Time is that of the marker of an expired instance.
	Time int64
	// RevokedAt is the index in the marker of a revoked owner.
	RevokedAt uint64
	// Session need not wait for the lock delay of a deleted key.
	Session string
}

// Registry is the newest state of services, checks, sessions and time in the model.
// Keys with a deadline and locks are in the keys themselves.
type Registry struct {
	Now      int64
	Services map[string]*record.Service // by name/id
	Checks   map[string]*record.Check   // of nodes, by node/id
	Sessions map[string]*record.Session // Held is not kept
	Nodes    map[string]*record.Node
	// Leases are indexed by subject. A marker has only a lease and no other record.
	Leases map[string]Lease
	// Events are all user events that were fired, the oldest first.
	Events []*record.UserEvent
}

func newRegistry() Registry {
	return Registry{
		Services: map[string]*record.Service{},
		Checks:   map[string]*record.Check{},
		Sessions: map[string]*record.Session{},
		Nodes:    map[string]*record.Node{},
		Leases:   map[string]Lease{},
	}
}

// after returns the time in ttl nanoseconds and advances the state's time to now.
func (m *Model) after(ttl int64) int64 {
	m.Registry.Now = max(m.Registry.Now, m.stamp)
	return m.Registry.Now + ttl
}

func (m *Model) lease(subject string, ttl int64) { m.leaseUntil(subject, m.after(ttl)) }

func (m *Model) leaseUntil(subject string, deadline int64) {
	l, found := m.Registry.Leases[subject]
	if !found || deadline < l.Indexed {
		l.Indexed = deadline
	}
	l.Deadline = deadline
	m.Registry.Leases[subject] = l
}

func (m *Model) registry(c Command) *command.Result {
	code, res := command.Result_OK, &command.Result{Index: m.Index}
	switch msg := c.Message.(type) {
	case *record.Service:
		m.serviceSet(msg, res)
	case *command.ServiceDelete:
		code = m.serviceDelete(msg, res)
	case *command.Heartbeat:
		s, found := m.Registry.Services[msg.Name+"/"+msg.Id]
		if !found {
			code = m.noService(msg.Name, msg.Id)
			break
		}
		res.CreateIndex, res.Ttl = s.CreateIndex, s.Ttl
		if s.Ttl > 0 {
			m.lease("svc:"+msg.Name+"/"+msg.Id, s.Ttl)
		}
	case *command.CheckSet:
		m.checkSet(msg, res)
	case *command.CheckDelete:
		name := msg.Node + "/" + msg.Id
		if _, found := m.Registry.Checks[name]; !found {
			code = command.Result_CHECK_NOT_FOUND
		}
		delete(m.Registry.Checks, name)
		delete(m.Registry.Leases, "chk:"+name)
	case *command.CheckUpdate:
		code = m.checkUpdate(msg, res)
	case *record.Node:
		n := &record.Node{
			Id:          msg.Id,
			Name:        msg.Name,
			Address:     msg.Address,
			Uuid:        msg.Uuid,
			Lost:        msg.Lost,
			CreateIndex: m.Index,
			ModifyIndex: m.Index,
		}
		if n.Lost {
			n.LostTime = m.wall
		}
		if old := m.Registry.Nodes[msg.Id]; old != nil {
			if old.Lost == n.Lost {
				n.LostTime = old.LostTime
			}
			n.CreateIndex = old.CreateIndex
			if old.Name == n.Name && old.Address == n.Address && old.Uuid == n.Uuid && old.Lost == n.Lost {
				n.ModifyIndex = old.ModifyIndex
			}
		}
		m.Registry.Nodes[msg.Id], res.CreateIndex = n, n.CreateIndex
	case *command.NodeDelete:
		if m.Registry.Nodes[msg.Id] == nil {
			code = command.Result_NODE_NOT_FOUND
		}
		delete(m.Registry.Nodes, msg.Id)
	case *command.SessionCreate:
		if _, found := m.Registry.Sessions[msg.Id]; found {
			code = command.Result_EXISTS
			break
		}
		m.Registry.Sessions[msg.Id] = &record.Session{
			Id:          msg.Id,
			Name:        msg.Name,
			Owner:       m.tokenName,
			Node:        msg.Node,
			Ttl:         msg.Ttl,
			Behavior:    uint32(msg.Behavior),
			LockDelay:   msg.LockDelay,
			CreateIndex: m.Index,
			ModifyIndex: m.Index,
		}
		if msg.Ttl > 0 {
			m.lease("ses:"+msg.Id, msg.Ttl)
		}
		res.CreateIndex = m.Index
	case *command.SessionRenew:
		code = m.useSession(msg.Id)
		if code != command.Result_OK {
			break
		}
		s := m.Registry.Sessions[msg.Id]
		res.CreateIndex, res.Ttl = s.CreateIndex, s.Ttl
		if s.Ttl > 0 {
			m.lease("ses:"+msg.Id, s.Ttl)
		}
	case *command.SessionDestroy:
		code = m.useSession(msg.Id)
		if code != command.Result_OK {
			break
		}
		m.author = cmp.Or(msg.Author, m.author)
		m.change(func(state map[string]KV) { m.endSession(state, msg.Id) })
	case *command.LockDelayEnd:
		marker := "sys:delay:" + string(msg.Key)
		for subject := range m.Registry.Leases {
			if subject == marker || (msg.Prefix && strings.HasPrefix(subject, marker)) {
				delete(m.Registry.Leases, subject)
				res.Count++
			}
		}
	case *command.Tick:
		m.change(func(state map[string]KV) { m.tick(state, res) })
	default:
		panic(fmt.Sprintf("no model of %T", msg))
	}
	res.Code, res.Succeeded = code, code == command.Result_OK
	return res
}

// change changes keys outside of a transaction.
func (m *Model) change(fn func(state map[string]KV)) {
	before := m.Keys()
	state := maps.Clone(before)
	fn(state)
	m.States[len(m.States)-1] = state
	m.note(before, state)
}

func (m *Model) serviceSet(msg *record.Service, res *command.Result) {
	name := msg.Name + "/" + msg.Id
	old := m.Registry.Services[name]
	s := &record.Service{
		Data:        msg.Data,
		CreateIndex: m.Index,
		ModifyIndex: m.Index,
		Name:        msg.Name,
		Id:          msg.Id,
		Node:        msg.Node,
		Address:     msg.Address,
		Port:        msg.Port,
		Tags:        msg.Tags,
		Ttl:         msg.Ttl,
	}
	for _, p := range msg.Meta {
		s.Meta = append(s.Meta, &record.Pair{Key: p.Key, Value: p.Value})
	}
	if old != nil {
		s.CreateIndex = old.CreateIndex
	}
	delete(m.Registry.Leases, "sys:gone:"+name)
	keep := map[string]bool{}
	for _, def := range msg.Checks {
		c := m.newCheck(def)
		subject := "svc:" + name + "/" + def.Id
		keep[def.Id] = true
		if have := m.previous(old.GetChecks(), c); have != nil {
			m.continueCheck(subject, have, c)
		} else {
			m.startCheck(subject, c)
		}
		s.Checks = append(s.Checks, c)
	}
	for _, c := range old.GetChecks() {
		if !keep[c.Id] {
			delete(m.Registry.Leases, "svc:"+name+"/"+c.Id)
		}
	}
	if msg.Ttl > 0 {
		m.lease("svc:"+name, msg.Ttl)
	} else {
		delete(m.Registry.Leases, "svc:"+name)
	}
	res.CreateIndex = s.CreateIndex
	if old != nil {
		s.ModifyIndex = old.ModifyIndex
		if dumpMessage("", s) == dumpMessage("", old) {
			return
		}
		s.ModifyIndex = m.Index
	}
	m.Registry.Services[name] = s
	m.serviceChange(name, false)
}

// previous returns the check whose state c keeps.
func (m *Model) previous(old []*record.Check, c *record.Check) *record.Check {
	same := func(h *record.Check) bool { return h.Kind == c.Kind && h.Target == c.Target }
	at := slices.IndexFunc(old, func(h *record.Check) bool { return same(h) && h.Id == c.Id })
	if at < 0 && c.Kind != record.Check_TTL {
		at = slices.IndexFunc(old, same)
	}
	if at < 0 {
		return nil
	}
	return old[at]
}

func (m *Model) continueCheck(subject string, have, c *record.Check) {
	c.Status, c.Output, c.CreateIndex, c.ModifyIndex = have.Status, have.Output, have.CreateIndex, have.ModifyIndex
	c.Time = have.Time
	if _, leased := m.Registry.Leases[subject]; !leased {
		return
	}
	if c.Ttl == 0 {
		delete(m.Registry.Leases, subject)
	} else if c.Ttl != have.Ttl {
		m.lease(subject, c.Ttl)
	}
}

func (m *Model) newCheck(def *record.Check) *record.Check {
	c := &record.Check{
		Id:               def.Id,
		Name:             def.Name,
		Kind:             def.Kind,
		Target:           def.Target,
		Interval:         def.Interval,
		Timeout:          def.Timeout,
		WarningAfter:     def.WarningAfter,
		DisableRedirects: def.DisableRedirects,
		Time:             m.wall,
		Ttl:              def.Ttl,
		PassingAfter:     def.PassingAfter,
		CriticalAfter:    def.CriticalAfter,
		Status:           def.Status,
		CreateIndex:      m.Index,
		ModifyIndex:      m.Index,
	}
	if def.Status == record.Status_STATUS_UNSPECIFIED {
		c.Status = record.Status_CRITICAL
	}
	return c
}

func (m *Model) startCheck(subject string, c *record.Check) {
	delete(m.Registry.Leases, subject)
	if c.Ttl > 0 && c.Status != record.Status_CRITICAL {
		m.lease(subject, c.Ttl)
	}
}

// alike compares definitions by their text.
func alike(a, b *record.Check) bool {
	def := func(c *record.Check) string {
		return fmt.Sprintf("%q %d %q %d %d %d %d %d",
			c.Name, c.Kind, c.Target, c.Interval, c.Timeout, c.Ttl, c.PassingAfter, c.CriticalAfter)
	}
	return def(a) == def(b) && a.WarningAfter == b.WarningAfter && a.DisableRedirects == b.DisableRedirects
}

func (m *Model) serviceDelete(msg *command.ServiceDelete, res *command.Result) command.Result_Code {
	if name := msg.Name + "/" + msg.Id; msg.Failed {
		if m.Registry.Services[name] == nil {
			return command.Result_SERVICE_NOT_FOUND
		}
		m.expireService(name, msg.NodeFailure)
		res.Count = 1
		return command.Result_OK
	}
	left := 0
	for _, name := range slices.Sorted(maps.Keys(m.Registry.Services)) {
		switch s := m.Registry.Services[name]; {
		case s.Name != msg.Name:
		case msg.Id == "" || s.Id == msg.Id:
			m.removeService(name)
			res.Count++
		default:
			left++
		}
	}
	removedLast := res.Count > 0 && left == 0
	forgotten := false
	for subject, l := range m.Registry.Leases {
		id, ofService := strings.CutPrefix(subject, "sys:gone:"+msg.Name+"/")
		age := m.stamp - (l.Deadline - int64(keys.GoneFor))
		if ofService && (msg.Id == "" || id == msg.Id || (removedLast && age >= int64(keys.RecentlyGoneFor))) {
			delete(m.Registry.Leases, subject)
			forgotten = true
		}
	}
	if res.Count == 0 && !forgotten {
		return command.Result_SERVICE_NOT_FOUND
	}
	return command.Result_OK
}

// expireService replaces an instance by a marker with the time of its first failure. since is that
// of its node, or 0.
func (m *Model) expireService(name string, since int64) {
	for _, c := range m.Registry.Services[name].Checks {
		if c.Status == record.Status_CRITICAL && c.Time != 0 && (since == 0 || c.Time < since) {
			since = c.Time
		}
	}
	if since == 0 {
		since = m.wall
	}
	m.removeService(name)
	deadline := m.after(int64(keys.GoneFor))
	m.Registry.Leases["sys:gone:"+name] = Lease{Deadline: deadline, Indexed: deadline, Time: since}
}

func (m *Model) removeService(name string) {
	for _, c := range m.Registry.Services[name].Checks {
		delete(m.Registry.Leases, "svc:"+name+"/"+c.Id)
	}
	delete(m.Registry.Leases, "svc:"+name)
	delete(m.Registry.Services, name)
	m.serviceChange(name, true)
}

func (m *Model) noService(name, id string) command.Result_Code {
	if _, gone := m.Registry.Leases["sys:gone:"+name+"/"+id]; gone {
		return command.Result_SERVICE_EXPIRED
	}
	return command.Result_SERVICE_NOT_FOUND
}

func (m *Model) checkSet(msg *command.CheckSet, res *command.Result) {
	name, c := msg.Node+"/"+msg.Check.Id, m.newCheck(msg.Check)
	if have := m.Registry.Checks[name]; have != nil && alike(have, c) {
		res.CreateIndex = have.CreateIndex
		return
	}
	if have := m.Registry.Checks[name]; have != nil && m.previous([]*record.Check{have}, c) != nil {
		m.continueCheck("chk:"+name, have, c)
	} else {
		m.startCheck("chk:"+name, c)
	}
	m.Registry.Checks[name] = c
	res.CreateIndex = c.CreateIndex
}

func (m *Model) checkUpdate(msg *command.CheckUpdate, res *command.Result) command.Result_Code {
	subject := "chk:" + msg.Node + "/" + msg.Id
	c := m.Registry.Checks[msg.Node+"/"+msg.Id]
	name := msg.Service + "/" + msg.Instance
	if msg.Node == "" {
		subject = "svc:" + name + "/" + msg.Id
		s, found := m.Registry.Services[name]
		if !found {
			return m.noService(msg.Service, msg.Instance)
		}
		c = nil
		for _, have := range s.Checks {
			if have.Id == msg.Id {
				c = have
			}
		}
	}
	if c == nil || (msg.CreateIndex != 0 && msg.CreateIndex != c.CreateIndex) {
		return command.Result_CHECK_NOT_FOUND
	}
	res.CreateIndex = c.CreateIndex
	if c.Ttl > 0 {
		m.lease(subject, c.Ttl)
		l := m.Registry.Leases[subject]
		l.Output = nil
		if c.Status == msg.Status && c.Output != msg.Output {
			l.Output = &msg.Output
		}
		m.Registry.Leases[subject] = l
		if l.Output != nil {
			return command.Result_OK
		}
	}
	if m.setStatus(c, msg.Status, msg.Output) && msg.Node == "" {
		m.Registry.Services[name].ModifyIndex = m.Index
		m.serviceChange(name, false)
	}
	return command.Result_OK
}

func (m *Model) setStatus(c *record.Check, status record.Status, output string) (changed bool) {
	changed = c.Status != status || c.Output != output
	if c.Status != status {
		c.Status, c.ModifyIndex = status, m.Index
		c.Time = m.wall
	}
	c.Output = output
	return changed
}

// tick ends everything that is due, in the order of the index of deadlines.
func (m *Model) tick(state map[string]KV, res *command.Result) {
	m.after(0)
	now := m.Registry.Now
	type entry struct {
		at      int64
		subject string
	}
	var due []entry
	for subject, l := range m.Registry.Leases {
		due = append(due, entry{l.Indexed, subject})
	}
	for key, kv := range state {
		if kv.Deadline != 0 {
			due = append(due, entry{kv.Deadline, "kv:" + key})
		}
	}
	due = slices.DeleteFunc(due, func(e entry) bool { return e.at > now })
	slices.SortFunc(due, func(a, b entry) int {
		queueOfA, queueOfB := keys.DueQueueOf([]byte(a.subject)), keys.DueQueueOf([]byte(b.subject))
		return cmp.Or(cmp.Compare(queueOfA, queueOfB), cmp.Compare(a.at, b.at), cmp.Compare(a.subject, b.subject))
	})
	for _, e := range due {
		res.Count += m.endDue(state, e.subject, now)
	}
	res.Count += m.endTokens(now)
	m.forgetResults(now)
}

func (m *Model) endDue(state map[string]KV, subject string, now int64) uint64 {
	of, _ := keys.ParseSubject([]byte(subject))
	if of.Key != nil {
		kv, found := state[string(of.Key)]
		if !found || kv.Deadline > now {
			return 0
		}
		delete(state, string(of.Key))
		m.delayDeletedKey(string(of.Key), kv.Session)
		return 1
	}
	l, found := m.Registry.Leases[subject]
	if !found {
		return 0
	}
	if l.Deadline > now {
		l.Indexed = l.Deadline
		m.Registry.Leases[subject] = l
		return 0
	}
	delete(m.Registry.Leases, subject)
	switch {
	case of.Session != "":
		m.endSession(state, of.Session)
	case of.Check != "" && of.Node != "":
		m.setStatus(m.Registry.Checks[of.Node+"/"+of.Check], record.Status_CRITICAL, "TTL expired")
	case of.Check != "":
		name := of.Service + "/" + of.Instance
		s := m.Registry.Services[name]
		for _, c := range s.Checks {
			if c.Id == of.Check && m.setStatus(c, record.Status_CRITICAL, "TTL expired") {
				s.ModifyIndex = m.Index
				m.serviceChange(name, false)
			}
		}
	case of.Service != "":
		m.expireService(of.Service+"/"+of.Instance, 0)
	}
	return 1
}

func (m *Model) endSession(state map[string]KV, id string) {
	s := m.Registry.Sessions[id]
	for key, kv := range state {
		if kv.Session != id {
			continue
		}
		if s.Behavior == uint32(command.SessionCreate_DELETE) {
			delete(state, key)
		} else {
			kv.Session = ""
			m.markModified(&kv)
			state[key] = kv
		}
		m.startDelay(key, s.LockDelay, "")
	}
	delete(m.Registry.Sessions, id)
	delete(m.unheld, id)
	delete(m.Registry.Leases, "ses:"+id)
}

// Dump returns the expected output of the function Dump.
func (m *Model) Dump() []string {
	lines := slices.Concat(m.dumpResults(), m.dumpACL(), m.dumpUserEvents())
	for key, kv := range m.Keys() {
		if kv.Deadline != 0 {
			lines = append(lines, dumpDue(kv.Deadline, "kv:"+key))
		}
		if kv.Session != "" {
			lines = append(lines, "sys:held:"+kv.Session+"/"+key)
		}
	}
	for subject, l := range m.Registry.Leases {
		lines = append(lines, dumpDue(l.Indexed, subject),
			dumpLease(string(keys.LeaseKey([]byte(subject))), l))
	}
	for name, s := range m.Registry.Services {
		lines = append(lines, dumpMessage("svc:"+name, s))
	}
	for name, c := range m.Registry.Checks {
		lines = append(lines, dumpMessage("chk:"+name, c))
	}
	for id, n := range m.Registry.Nodes {
		lines = append(lines, dumpMessage("nod:"+id, n))
	}
	for id, s := range m.Registry.Sessions {
		s.Held = m.unheld[id]
		for _, kv := range m.Keys() {
			if kv.Session == id {
				s.Held++
			}
		}
		lines = append(lines, dumpMessage("ses:"+id, s))
	}
	slices.Sort(lines)
	return lines
}
