package api

import (
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/fsm/command"
)

// maxNames bounds the names in a line of the audit log, in bytes. With the other fields a line is at most
// audit.MaxLine long.
const maxNames = 1 << 10

// names are what a request is about, for the audit log: a part of a JSON array. Never a value, and no id of
// a session, which is all it takes to end somebody's lock.
type names struct {
	json    []byte
	omitted int // names without a place
}

func (n *names) add(name []byte) {
	before := len(n.json)
	if before > 0 {
		n.json = append(n.json, ',')
	}
	if utf8.Valid(name) && !strings.HasPrefix(string(name), cursorMark) {
		n.json = jsonwire.AppendString(n.json, name)
	} else { // as in the cursor of a list
		n.json = append(append(append(n.json, '"'), cursorMark...), jsonwire.AppendBase64(nil, name)[1:]...)
	}
	if len(n.json) > maxNames {
		n.json = n.json[:before]
		n.omitted++
	}
}

// note adds the names in a command, before it is decided whether it may be applied.
func (c *call) note(m proto.Message) {
	if c.s.cfg.Audit == nil {
		return
	}
	switch m := m.(type) {
	case *command.Txn:
		for _, ops := range [][]*command.Op{m.Then, m.Else} {
			for _, op := range ops {
				if op.Kind != command.Op_GET {
					c.names.add(op.Key)
				}
			}
		}
	case *command.ServiceSet:
		c.names.add([]byte(m.Name))
	case *command.Acl:
		c.names.add([]byte(m.Id))
	case *command.Batch:
		for _, p := range m.Parts {
			c.notePart(p)
		}
	}
}

func (c *call) notePart(p *command.Part) {
	switch {
	case p.Txn != nil:
		c.note(p.Txn)
	case p.ServiceSet != nil:
		c.note(p.ServiceSet)
	case p.ServiceDelete != nil:
		c.names.add([]byte(p.ServiceDelete.Name))
	case p.CheckSet != nil:
		c.names.add([]byte(p.CheckSet.Check.GetId()))
	case p.CheckDelete != nil:
		c.names.add([]byte(p.CheckDelete.Id))
	case p.CheckUpdate != nil:
		c.names.add([]byte(p.CheckUpdate.Id))
	case p.NodeSet != nil:
		c.names.add([]byte(p.NodeSet.Name))
	case p.NodeDelete != nil:
		c.names.add([]byte(p.NodeDelete.Id))
	}
}

// noteTarget adds what the path or the query names, for a request that did not get as far as a command.
func (c *call) noteTarget() {
	if len(c.names.json) > 0 || c.names.omitted > 0 {
		return
	}
	if len(c.key) > 0 {
		c.names.add(c.key)
	}
	for _, param := range [...]string{"name", "service", "check", "event", "id"} {
		if name, err := c.pathParam(param); err == nil && name != "" {
			c.names.add([]byte(name))
		}
	}
	for _, param := range [...]string{"key", "prefix", "service"} {
		if p, _ := c.query.find(param); p != nil {
			c.names.add([]byte(p.value))
		}
	}
}

// refusedForAccess reports whether a status says that a client may not do something, or not now.
func refusedForAccess(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusTooManyRequests
}

// audit writes the line about a write or a refusal that is answered.
func (c *call) audit(begin time.Time) {
	log, refused := c.s.cfg.Audit, refusedForAccess(c.status)
	if log == nil || c.unaudited || !refused && !c.route.writes {
		return
	}
	c.noteTarget()
	b := begin.UTC().AppendFormat(append(c.out[:0], `{"time":"`...), "2006-01-02T15:04:05.000Z07:00")
	b = append(append(append(b, `","request_id":"`...), c.id[0]...), '"')
	if c.who != nil && c.who.Token != nil {
		b = appendString(b, `,"token":`, c.who.Token.ID)
	}
	b = appendString(b, `,"client":`, addressOf(c.r.RemoteAddr))
	b = appendString(b, `,"method":`, strings.ToValidUTF8(c.r.Method[:min(len(c.r.Method), 16)], ""))
	b = appendString(b, `,"route":`, c.route.pattern)
	if len(c.names.json) > 0 {
		b = append(append(append(b, `,"what":[`...), c.names.json...), ']')
	}
	if c.names.omitted > 0 {
		b = appendUint(b, `,"omitted":`, uint64(c.names.omitted))
	}
	b = appendUint(b, `,"status":`, uint64(c.status))
	if c.index > 0 {
		b = appendUint(b, `,"index":`, c.index)
	}
	c.out = append(b, '}', '\n')
	log.Write(c.out, refused)
}

// addressOf returns the host of a client's address.
func addressOf(remote string) string {
	host := remote[:max(strings.LastIndexByte(remote, ':'), 0)]
	return strings.Trim(host, "[]")
}

// mayAudit refuses a write if the audit log is required and does not take lines.
func (c *call) mayAudit() error {
	if !c.route.writes {
		return nil
	}
	if err := c.s.cfg.Audit.Ready(); err != nil {
		c.unaudited = true
		return &failure{status: http.StatusServiceUnavailable, code: "audit_failed", text: "writes are refused: " + err.Error(), retryAfter: 5}
	}
	return nil
}
