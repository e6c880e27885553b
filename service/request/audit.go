package request

import (
	"context"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/audit"
)

// maxNames bounds the names in a line of the audit log, in bytes. With the other fields a line is
// at most audit.MaxLine long.
const maxNames = 1 << 10

// subjects has the names that a request is about, as a part of a JSON array. It never has a value.
type subjects struct {
	json    []byte
	grant   jsontext.Value    // see grantOf
	claims  map[string]string // see NoteClaims
	reason  string            // see NoteReason
	omitted int               // names beyond maxNames
	ranElse bool              // the comparisons of a transaction did not hold
}

// AddSubject adds a name to the line of the audit log.
func (c *Caller) AddSubject(name []byte) {
	n := &c.subjects
	before := len(n.json)
	if len(name) <= maxNames {
		n.json = appendName(n.json, name, before == 0)
	}
	if len(name) > maxNames || len(n.json) > maxNames {
		n.json = n.json[:before]
		n.omitted++
	}
}

// appendName appends an element of a JSON array. A name that is not text is in base64, and marked
// as in the cursor of a list.
func appendName(dst, name []byte, first bool) []byte {
	if !first {
		dst = append(dst, ',')
	}
	if utf8.Valid(name) && !strings.HasPrefix(string(name), jsonwire.Base64Mark) {
		return jsonwire.AppendString(dst, name)
	}
	return jsonwire.AppendString(dst, jsonwire.Base64Mark+base64.StdEncoding.EncodeToString(name))
}

// NoteNames adds the names in a command, before it is decided whether it may be applied.
func NoteNames(c *Caller, m proto.Message) {
	if c.gate.cfg.Audit != nil {
		c.subjects.ranElse = false // a transaction of /v1 is tried again
		eachName(m, c.AddSubject)
		c.subjects.grant = c.subjects.grantOf(m)
	}
}

// grantOf returns the permissions that a command gives, as a JSON object; nil if it gives none.
func (n *subjects) grantOf(m proto.Message) []byte {
	change, _ := m.(*command.Acl)
	var grant map[string]any
	switch change.GetStep() {
	case command.Acl_SET_POLICY:
		grant = map[string]any{"rules": jsontext.Value(change.Rules)}
	case command.Acl_SET_LOGIN_RULE:
		grant = map[string]any{"login_rule": jsontext.Value(change.Rules)}
	case command.Acl_UPDATE_TOKEN:
		grant = map[string]any{"policies": change.Policies}
	case command.Acl_BOOTSTRAP:
		grant = map[string]any{"name": change.TokenName(), "policies": []string{acl.Management}}
	case command.Acl_CREATE_TOKEN:
		grant = map[string]any{"name": change.TokenName(), "policies": change.Policies}
	case command.Acl_LOGIN:
		grant = map[string]any{
			"name":     change.Name,
			"policies": change.Policies,
			"subject":  change.Description,
			"claims":   n.claims,
		}
	default:
		return nil
	}
	if len(change.Replaces) > 0 {
		grant["replaces"] = change.Replaces
	}
	if len(change.DeniedNames) > 0 {
		grant["denied_names"] = change.DeniedNames
	}
	if change.Ttl != 0 {
		grant["expires_in"] = time.Duration(change.Ttl).String()
	}
	// A line has the same escapes, so omitsGrant knows the size.
	text, err := json.Marshal(grant, json.Deterministic(true), jsontext.EscapeForJS(true))
	if err != nil {
		return nil // the text is not UTF-8, so the command fails its validation
	}
	return text
}

// omitsGrant reports whether the grant is too long for the line of the request.
func (n *subjects) omitsGrant() bool { return len(n.json)+len(n.grant) > maxNames }

// eachName calls add for the names of everything that a command may change.
func eachName(m proto.Message, add func([]byte)) {
	switch m := m.(type) {
	case *command.Txn:
		eachKey(m.Then, add)
		eachKey(m.Else, add)
	case *record.Service:
		add([]byte(m.Name))
	case *command.ServiceDelete:
		add([]byte(m.Name))
	case *command.CheckSet:
		add([]byte(m.Check.GetId()))
	case *command.CheckDelete:
		add([]byte(m.Id))
	case *command.CheckUpdate:
		if m.Service != "" {
			add([]byte(m.Service))
		}
		add([]byte(m.Id))
	case *record.Node:
		add([]byte(m.Name))
	case *command.NodeDelete:
		add([]byte(m.Id))
	case *command.SessionCreate:
		add([]byte(m.Id))
	case *command.SessionRenew:
		add([]byte(m.Id))
	case *command.SessionDestroy:
		add([]byte(m.Id))
	case *command.LockDelayEnd:
		add(m.Key)
	case *command.Acl:
		add([]byte(m.Id))
	case *command.Batch:
		for _, p := range m.Parts {
			if p.CheckUpdate != nil { // an earlier part has its service
				add([]byte(p.CheckUpdate.Id))
				continue
			}
			_, part := p.Command()
			eachName(part, add)
		}
	}
}

func eachKey(ops []*command.Op, add func([]byte)) {
	for _, op := range ops {
		if op.Kind != command.Op_GET {
			add(op.Key)
		}
	}
}

// OmitsNames reports whether the names of NoteNames are too long for the caller's line. The audit
// log then gets them only if c itself proposes the command.
func OmitsNames(c *Caller) bool { return c.gate.cfg.Audit != nil && c.subjects.omitted > 0 }

// auditAhead writes the names and the grant of a command in a line of their own, if they are too
// long for the line of the request. It runs after NoteNames and before the proposal, so no write is
// applied without them.
func (c *Caller) auditAhead(ctx context.Context, m proto.Message) error {
	if !OmitsNames(c) && !c.subjects.omitsGrant() {
		return nil
	}
	if err := command.Validate(command.TypeOf(m), m); err != nil { // it bounds the line
		return err
	}
	return auditFailed(c.gate.cfg.Audit.WriteLong(ctx, c.Name(), func(line []byte) []byte {
		add := func(name []byte) { line = appendName(line, name, line[len(line)-1] == '[') }
		line = jsonwire.Open(line, struct {
			lineHead
			Grant jsontext.Value `json:"grant,omitzero"`
		}{c.lineHead(time.Now()), c.subjects.grant})
		line = append(line, `,"proposed":[`...)
		if txn, ok := m.(*command.Txn); ok && len(txn.Else) > 0 {
			eachKey(txn.Then, add)
			line = append(line, `],"else":[`...)
			eachKey(txn.Else, add)
		} else {
			eachName(m, add)
		}
		return append(line, "]}\n"...)
	}))
}

// noteBranch leaves only the names of the branch of a transaction that has run.
func (c *Caller) noteBranch(m proto.Message, res *command.Result) {
	if txn, ok := m.(*command.Txn); ok && c.gate.cfg.Audit != nil && (!res.Succeeded || len(txn.Else) > 0) {
		c.subjects = subjects{json: c.subjects.json[:0], ranElse: !res.Succeeded}
		eachKey(txn.Branch(res), c.AddSubject)
	}
}

// NoteClaims adds claims of a verified JWT to the grant of a login. It must precede NoteNames.
func NoteClaims(c *Caller, claims map[string]string) { c.subjects.claims = claims }

// NoteReason adds to the line why a login has failed, which its status does not tell.
func NoteReason(c *Caller, err error) {
	const maxReason = maxNames / 6 // JSON may need six bytes for one
	c.subjects.reason = command.CutText(strings.ToValidUTF8(err.Error(), ""), maxReason)
}

// SkipAudit omits the line of a request whose route writes, for example for a dry run.
func SkipAudit(c *Caller) { c.unaudited = true }

// MayAudit refuses a write or a download if the audit log is required and does not take lines.
func (c *Caller) MayAudit() error {
	err := c.gate.cfg.Audit.Ready(c.Name())
	c.unaudited = err != nil
	c.mustAudit = err == nil
	return auditFailed(err)
}

func auditFailed(err error) error {
	if err == nil {
		return nil
	}
	return &apierror.Error{
		Code:       "audit_failed",
		Text:       "writes and downloads are refused: " + err.Error(),
		RetryAfter: 5,
	}
}

// HasSubject reports whether an operation has added a name for the audit log.
func (c *Caller) HasSubject() bool { return len(c.subjects.json) > 0 || c.subjects.omitted > 0 }

// Audited reports whether the request needs a line: it writes, it downloads a backup or an export,
// or it was refused for its token or for a limit.
func (c *Caller) Audited(refused bool) bool {
	return c.gate.cfg.Audit != nil && !c.unaudited && (refused || c.action.Writes || c.action.Downloads)
}

// AuditEntry has the transport's part of a line in the audit log.
type AuditEntry struct {
	Time                  time.Time
	Client, Method, Route string
	Status                int // 0 = the response has not begun
	Refused               bool
}

// lineHead has the fields that all lines of a request have.
type lineHead struct {
	Time      string  `json:"time"`
	RequestID string  `json:"request_id"`
	Token     *string `json:"token,omitzero"`
	Name      *string `json:"name,omitzero"`
}

func (c *Caller) lineHead(at time.Time) lineHead {
	head := lineHead{Time: audit.FormatTime(at), RequestID: c.RequestID}
	if t := c.Token(); t != nil {
		head.Token = &t.ID
		head.Name = &t.Name
	}
	return head
}

// requestLine is the line of a request in the audit log.
type requestLine struct {
	lineHead
	Client  string         `json:"client"`
	Method  string         `json:"method"`
	Route   string         `json:"route"`
	What    jsontext.Value `json:"what,omitempty"`
	Omitted int            `json:"omitted,omitzero"`
	Grant   jsontext.Value `json:"grant,omitzero"`
	Reason  string         `json:"reason,omitzero"`
	Branch  string         `json:"branch,omitzero"`
	Status  int            `json:"status,omitzero"`
	Index   uint64         `json:"index,omitzero"`
}

// Audit writes the line of a request that is Audited. It builds the line in buf, and returns buf.
func (c *Caller) Audit(buf []byte, e AuditEntry) []byte {
	line := requestLine{
		lineHead: c.lineHead(e.Time),
		Client:   e.Client,
		Method:   strings.ToValidUTF8(e.Method[:min(len(e.Method), 16)], ""),
		Route:    e.Route,
		What:     slices.Concat([]byte("["), c.subjects.json, []byte("]")),
		Omitted:  c.subjects.omitted,
		Reason:   c.subjects.reason,
		Status:   e.Status,
		Index:    c.position.Index,
	}
	if !c.subjects.omitsGrant() {
		line.Grant = c.subjects.grant
	}
	if c.subjects.ranElse {
		line.Branch = "else"
	}
	buf = append(jsonwire.Append(buf, &line), '\n')
	c.gate.cfg.Audit.Write(c.Name(), buf, e.Refused || !c.mustAudit)
	return buf
}
