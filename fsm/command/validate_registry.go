package command

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func validateService(m *record.Service) error {
	if err := cmp.Or(checkSegment("name", m.Name), checkID("id", m.Id)); err != nil {
		return err
	}
	if err := cmp.Or(optional(checkSegment, "node", m.Node), optional(checkID, "local_id", m.LocalId)); err != nil {
		return err
	}
	if err := checkText("address", m.Address, MaxServiceAddressLen); err != nil {
		return err
	}
	if m.Port > 65535 {
		return &LimitError{What: "port", Limit: 65535, Got: int(m.Port)}
	}
	if err := checkTTL("ttl", m.Ttl); err != nil {
		return err
	}
	if err := checkExtra(m.Extra); err != nil {
		return err
	}
	if err := validateLists(m); err != nil {
		return err
	}
	if size := proto.Size(m); size > MaxServiceBytes {
		return &LimitError{What: "service bytes", Limit: MaxServiceBytes, Got: size}
	}
	return nil
}

// validateLists checks tags, meta and checks.
func validateLists(m *record.Service) error {
	switch {
	case len(m.Tags) > MaxTags:
		return &LimitError{What: "tags", Limit: MaxTags, Got: len(m.Tags)}
	case len(m.Checks) > MaxChecks:
		return &LimitError{What: "checks", Limit: MaxChecks, Got: len(m.Checks)}
	}
	for i, tag := range m.Tags {
		if err := checkName("", tag, MaxTagLen); err != nil {
			return inList(err, "tags", i)
		}
	}
	if err := checkPairs("meta", m.Meta); err != nil {
		return err
	}
	ids := make(map[string]bool, len(m.Checks))
	for i, c := range m.Checks {
		if err := validateCheck(c); err != nil {
			return inList(err, "checks", i)
		}
		if c.NodeScoped && (c.Id == record.SerfHealth || c.Id == record.NodeMaintenance) {
			return &InvalidError{
				Field:   "checks",
				Problem: fmt.Sprintf("have the id %q, which only a node may have: choose another id", c.Id),
			}
		}
		if ids[c.Id] {
			return &InvalidError{Field: "checks", Problem: fmt.Sprintf("have the id %q twice", c.Id)}
		}
		ids[c.Id] = true
	}
	return nil
}

// checkPairs checks a sorted map.
func checkPairs(field string, pairs []*record.Pair) error {
	if len(pairs) > MaxMeta {
		return &LimitError{What: field, Limit: MaxMeta, Got: len(pairs)}
	}
	for i, p := range pairs {
		if err := validatePair(p); err != nil {
			return inList(err, field, i)
		}
		if i > 0 && pairs[i-1].Key >= p.Key {
			return &InvalidError{Field: field, Problem: fmt.Sprintf("has the key %q twice, or is not sorted", p.Key)}
		}
	}
	return nil
}

func checkExtra(extra []byte) error {
	switch {
	case len(extra) > MaxExtraBytes:
		return &LimitError{What: "extra", Limit: MaxExtraBytes, Got: len(extra)}
	case len(extra) > 0 && !json.Valid(extra):
		return &InvalidError{Field: "extra", Problem: "is not JSON"}
	}
	return nil
}

func validatePair(p *record.Pair) error {
	if p == nil {
		return &InvalidError{Field: "pair", Problem: "is missing"}
	}
	if err := checkName("key", p.Key, MaxMetaKeyLen); err != nil {
		return err
	}
	return checkText("value", p.Value, MaxMetaValueLen)
}

func validateCheck(c *record.Check) error {
	if c == nil {
		return &InvalidError{Field: "check", Problem: "is missing"}
	}
	if err := checkID("id", c.Id); err != nil {
		return err
	}
	if err := checkText("name", c.Name, MaxIDLen); err != nil {
		return err
	}
	if c.Status < record.Status_STATUS_UNSPECIFIED || c.Status > record.Status_CRITICAL {
		return &InvalidError{Field: "status", Problem: "is unknown"}
	}
	if n := max(c.PassingAfter, c.CriticalAfter); n > MaxCheckThreshold {
		return &LimitError{What: "passing_after or critical_after", Limit: MaxCheckThreshold, Got: int(n)}
	}
	if c.WarningAfter > 0 && c.WarningAfter >= c.CriticalAfter {
		return &InvalidError{Field: "warning_after", Problem: "must be less than critical_after"}
	}
	if c.Kind == record.Check_SCRIPT || len(c.Args) > 0 { // a server must never run a program
		return &InvalidError{
			Field:   "args",
			Problem: "and script checks are only for the definition files of a host agent",
		}
	}
	if c.DeregisterAfter < 0 {
		return &InvalidError{Field: "deregister_after", Problem: "is negative"}
	}
	if err := cmp.Or(checkExtra(c.Extra), validateDetails(c), optional(checkSegment, "member", c.Member)); err != nil {
		return err
	}
	switch {
	case c.Kind == record.Check_PASSIVE:
		return validatePassive(c)
	case c.Kind == record.Check_TTL:
		return validateTTL(c)
	case c.Active():
		return validateActive(c)
	default:
		return &InvalidError{Field: "kind", Problem: "is missing or unknown"}
	}
}

// validateDetails checks the notes of a check, the request of an HTTP check and the fields for TLS.
func validateDetails(c *record.Check) error {
	details := &record.Check{Notes: c.Notes, Method: c.Method, Headers: c.Headers, Body: c.Body}
	if size := proto.Size(details) + len(c.Extra); size > MaxExtraBytes {
		return &LimitError{What: "notes, headers, body and extra", Limit: MaxExtraBytes, Got: size}
	}
	switch isHTTP := c.Kind == record.Check_HTTP; {
	case !isHTTP && (c.Method != "" || len(c.Headers) > 0 || c.Body != ""):
		return &InvalidError{Field: "method, headers and body", Problem: "are only for an HTTP check"}
	case !isHTTP && c.DisableRedirects:
		return &InvalidError{Field: "disable_redirects", Problem: "is only for an HTTP check"}
	case c.Tls && (isHTTP || !c.Active()):
		return &InvalidError{Field: "tls", Problem: "is only for a TCP or gRPC check"}
	case !isHTTP && !c.Tls && (c.TlsSkipVerify || c.TlsServerName != ""):
		return &InvalidError{
			Field:   "tls_server_name and tls_skip_verify",
			Problem: "are only for an HTTP check and a check with tls",
		}
	}
	return nil
}

func validateTTL(c *record.Check) error {
	switch {
	case c.Ttl == 0:
		return &InvalidError{Field: "ttl", Problem: "is missing"}
	case c.Target != "" || c.Interval != 0 || c.Timeout != 0:
		return &InvalidError{Field: "target, interval and timeout", Problem: "are not for a check with a ttl"}
	case c.PassingAfter != 0 || c.CriticalAfter != 0:
		return &InvalidError{Field: "passing_after and critical_after", Problem: "are not for a check with a ttl"}
	}
	return checkTTL("ttl", c.Ttl)
}

func validatePassive(c *record.Check) error {
	hasProbe := c.Target != "" || c.Interval != 0 || c.Timeout != 0
	hasThresholds := c.PassingAfter != 0 || c.CriticalAfter != 0
	if hasProbe || hasThresholds || c.Ttl != 0 {
		return &InvalidError{
			Field:   "target, interval, timeout, ttl, passing_after and critical_after",
			Problem: "are not for a passive check",
		}
	}
	return nil
}

// validateActive checks a check that a node runs.
func validateActive(c *record.Check) error {
	interval, timeout := time.Duration(c.Interval), time.Duration(c.Timeout)
	switch {
	case c.Ttl != 0:
		return &InvalidError{Field: "ttl", Problem: "is only for a TTL check"}
	case interval < MinCheckInterval || interval > MaxCheckInterval:
		return &InvalidError{
			Field:   "interval",
			Problem: fmt.Sprintf("is %v, must be %v to %v", interval, MinCheckInterval, MaxCheckInterval),
		}
	case timeout < MinCheckTimeout || timeout > MaxCheckTimeout:
		return &InvalidError{Field: "timeout",
			Problem: fmt.Sprintf("is %v, must be %v to %v", timeout, MinCheckTimeout, MaxCheckTimeout)}
	}
	return validateRequest(c)
}

func (m *ServiceDelete) validate() error {
	if err := checkSegment("name", m.Name); err != nil {
		return err
	}
	if m.Failed {
		return checkID("id", m.Id)
	}
	return optional(checkID, "id", m.Id)
}

func (m *Heartbeat) validate() error {
	return cmp.Or(checkSegment("name", m.Name), checkID("id", m.Id))
}

func (m *CheckSet) validate() error {
	if id := m.Check.GetId(); m.Node == record.SharedNode && record.BuiltInCheck(id) {
		return &InvalidError{
			Field:   "check",
			Problem: "has the id " + id + ", which always passes on the shared node: choose another id",
		}
	}
	if err := checkSegment("node", m.Node); err != nil {
		return err
	}
	return validateCheck(m.Check)
}

func (m *CheckDelete) validate() error {
	return cmp.Or(checkSegment("node", m.Node), checkID("id", m.Id))
}

func (m *CheckUpdate) validate() error {
	if m.Node != "" && (m.Service != "" || m.Instance != "") {
		return &InvalidError{Field: "node", Problem: "is not for the check of a service"}
	}
	if m.Node != "" {
		if err := checkSegment("node", m.Node); err != nil {
			return err
		}
	} else if err := cmp.Or(checkSegment("service", m.Service), checkID("instance", m.Instance)); err != nil {
		return err
	}
	if err := checkID("id", m.Id); err != nil {
		return err
	}
	if m.Status < record.Status_PASSING || m.Status > record.Status_CRITICAL {
		return &InvalidError{Field: "status", Problem: "is missing or unknown"}
	}
	return checkText("output", m.Output, MaxCheckOutput)
}

func (m *SessionCreate) validate() error {
	if err := checkSegment("id", m.Id); err != nil {
		return err
	}
	if err := checkText("name", m.Name, MaxDescriptionLen); err != nil {
		return err
	}
	if err := checkAll("node_checks", m.NodeChecks); err != nil {
		return err
	}
	if err := checkAll("service_checks", m.ServiceChecks); err != nil {
		return err
	}
	if err := optional(checkSegment, "node", m.Node); err != nil {
		return err
	}
	if err := checkTTL("ttl", m.Ttl); err != nil {
		return err
	}
	if m.Grace < 0 || m.Grace > m.Ttl {
		return &InvalidError{Field: "grace", Problem: "is negative or longer than the ttl"}
	}
	if m.Behavior != SessionCreate_RELEASE && m.Behavior != SessionCreate_DELETE {
		return &InvalidError{Field: "behavior", Problem: "is unknown"}
	}
	if d := time.Duration(m.LockDelay); d < 0 || d > MaxLockDelay {
		return &InvalidError{Field: "lock_delay", Problem: fmt.Sprintf("is %v, must be 0 to %v", d, MaxLockDelay)}
	}
	return nil
}

// checkAll checks the ids of a session's checks.
func checkAll(field string, ids []string) error {
	if len(ids) > MaxSessionChecks {
		return &LimitError{What: field, Limit: MaxSessionChecks, Got: len(ids)}
	}
	size := 0
	for i, id := range ids {
		if err := checkID("", id); err != nil {
			return inList(err, field, i)
		}
		size += len(id)
	}
	if size > MaxSessionCheckBytes {
		return &LimitError{What: field + " bytes", Limit: MaxSessionCheckBytes, Got: size}
	}
	return nil
}

func (m *SessionRenew) validate() error { return checkSegment("id", m.Id) }

func (m *LockDelayEnd) validate() error {
	if m.Prefix && len(m.Key) == 0 {
		return nil
	}
	return checkKey(m.Key)
}

func (m *SessionDestroy) validate() error {
	if m.Author != "" && m.Author != AuthorCheck && m.Author != AuthorRevocation {
		return &InvalidError{Field: "author", Problem: "is not a cause for the end of a session"}
	}
	return checkSegment("id", m.Id)
}

// CutOutput makes a check's output valid for CheckUpdate: valid UTF-8 of at most
// MaxCheckOutput bytes.
func CutOutput(output string) string {
	return CutText(strings.ToValidUTF8(output, "\uFFFD"), MaxCheckOutput)
}

// CutText cuts valid UTF-8 to at most limit bytes, between two characters.
func CutText(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	for !utf8.RuneStart(text[limit]) {
		limit--
	}
	return text[:limit]
}

// checkTTL checks a TTL in nanoseconds; 0 means none.
func checkTTL(field string, ttl int64) error {
	if keys.CheckTTL(time.Duration(ttl)) != nil {
		return &InvalidError{
			Field:   field,
			Problem: fmt.Sprintf("is %v, must be 0 or %v to %v", time.Duration(ttl), MinTTL, MaxTTL),
		}
	}
	return nil
}

// checkID checks the id of an instance or a check.
func checkID(field, s string) error {
	switch {
	case s == "":
		return &InvalidError{Field: field, Problem: "is empty"}
	case len(s) > MaxIDLen:
		return &LimitError{What: field, Limit: MaxIDLen, Got: len(s)}
	case keys.CheckID(s) != nil:
		return &InvalidError{Field: field, Problem: "may only contain printable characters"}
	}
	return nil
}

// checkSegment checks the other names and ids of the registry. Each is one segment of a path, so it
// has no slash.
func checkSegment(field, s string) error {
	switch {
	case strings.Contains(s, "/"):
		return &InvalidError{Field: field, Problem: "may not contain a slash"}
	case len(s) > MaxNameLen:
		return &LimitError{What: field, Limit: MaxNameLen, Got: len(s)}
	}
	return checkID(field, s)
}

// checkPlainID checks the name or id of a policy or token.
func checkPlainID(field, s string) error {
	if !keys.PlainName(s) {
		return &InvalidError{Field: field, Problem: "may only contain A-Z a-z 0-9 . _ -"}
	}
	return checkSegment(field, s)
}

// optional checks a field that may be empty.
func optional(check func(field, s string) error, field, s string) error {
	if s == "" {
		return nil
	}
	return check(field, s)
}

// checkText checks text that may be empty.
func checkText(field, s string, limit int) error {
	if s == "" {
		return nil
	}
	return checkName(field, s, limit)
}
