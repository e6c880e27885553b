package service

import (
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxNames bounds the names in a line of the audit log, in bytes. With the other fields a line is
// at most audit.MaxLine long.
const maxNames = 1 << 10

// subjects has the names that a request is about, as a part of a JSON array. It never has a value,
// or the id of a session.
type subjects struct {
	json    []byte
	omitted int // names beyond maxNames
}

// AddSubject adds a name to the line of the audit log.
func (c *Caller) AddSubject(name []byte) {
	n := &c.subjects
	before := len(n.json)
	if before > 0 {
		n.json = append(n.json, ',')
	}
	if utf8.Valid(name) && !strings.HasPrefix(string(name), Base64Mark) {
		n.json = jsonwire.AppendString(n.json, name)
	} else { // as in the cursor of a list
		n.json = append(append(append(n.json, '"'), Base64Mark...), jsonwire.AppendBase64(nil, name)[1:]...)
	}
	if len(n.json) > maxNames {
		n.json = n.json[:before]
		n.omitted++
	}
}

// note adds the names in a command, before it is decided whether it may be applied.
func (c *Caller) note(m proto.Message) {
	if c.s.cfg.Audit == nil {
		return
	}
	switch m := m.(type) {
	case *command.Txn:
		for _, ops := range [][]*command.Op{m.Then, m.Else} {
			for _, op := range ops {
				if op.Kind != command.Op_GET {
					c.AddSubject(op.Key)
				}
			}
		}
	case *record.Service:
		c.AddSubject([]byte(m.Name))
	case *command.ServiceDelete:
		c.AddSubject([]byte(m.Name))
	case *command.Acl:
		c.AddSubject([]byte(m.Id))
	case *command.Batch:
		for _, p := range m.Parts {
			c.notePart(p)
		}
	}
}

func (c *Caller) notePart(p *command.Part) {
	switch {
	case p.Txn != nil:
		c.note(p.Txn)
	case p.ServiceSet != nil:
		c.note(p.ServiceSet)
	case p.ServiceDelete != nil:
		c.note(p.ServiceDelete)
	case p.CheckSet != nil:
		c.AddSubject([]byte(p.CheckSet.Check.GetId()))
	case p.CheckDelete != nil:
		c.AddSubject([]byte(p.CheckDelete.Id))
	case p.CheckUpdate != nil:
		c.AddSubject([]byte(p.CheckUpdate.Id))
	case p.NodeSet != nil:
		c.AddSubject([]byte(p.NodeSet.Name))
	case p.NodeDelete != nil:
		c.AddSubject([]byte(p.NodeDelete.Id))
	}
}

// MayAudit refuses a write if the audit log is required and does not take lines.
func (c *Caller) MayAudit() error {
	if err := c.s.cfg.Audit.Ready(); err != nil {
		c.unaudited = true
		return &Error{Code: "audit_failed", Text: "writes are refused: " + err.Error(), RetryAfter: 5}
	}
	return nil
}

// Base64Mark precedes a name in base64 where the name would otherwise be text.
const Base64Mark = "base64:"

// HasSubject reports whether an operation has added a name for the audit log.
func (c *Caller) HasSubject() bool { return len(c.subjects.json) > 0 || c.subjects.omitted > 0 }

// Audited reports whether the request needs a line: it writes, or it was refused for its token or
// for a limit.
func (c *Caller) Audited(refused bool) bool {
	return c.s.cfg.Audit != nil && !c.unaudited && (refused || c.action.Writes)
}

// AuditEntry has the transport's part of a line in the audit log.
type AuditEntry struct {
	Time                  time.Time
	Client, Method, Route string
	Status                int
	Refused               bool
}

// Audit writes the line of a request that is Audited. It builds the line in buf, and returns buf.
func (c *Caller) Audit(buf []byte, e AuditEntry) []byte {
	text := func(field, s string) { buf = jsonwire.AppendString(append(buf, field...), s) }
	number := func(field string, n uint64) { buf = strconv.AppendUint(append(buf, field...), n, 10) }
	buf = e.Time.UTC().AppendFormat(append(buf, `{"time":"`...), "2006-01-02T15:04:05.000Z07:00")
	text(`","request_id":`, c.RequestID)
	if t := c.Token(); t != nil {
		text(`,"token":`, t.ID)
	}
	text(`,"client":`, e.Client)
	text(`,"method":`, strings.ToValidUTF8(e.Method[:min(len(e.Method), 16)], ""))
	text(`,"route":`, e.Route)
	if len(c.subjects.json) > 0 {
		buf = append(append(append(buf, `,"what":[`...), c.subjects.json...), ']')
	}
	if c.subjects.omitted > 0 {
		number(`,"omitted":`, uint64(c.subjects.omitted))
	}
	number(`,"status":`, uint64(e.Status))
	if c.position.Index > 0 {
		number(`,"index":`, c.position.Index)
	}
	buf = append(buf, '}', '\n')
	c.s.cfg.Audit.Write(buf, e.Refused)
	return buf
}
