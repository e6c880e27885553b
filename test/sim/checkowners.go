package sim

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// sessionOf returns the id of the session that a command of the workload uses or ends, or "".
func sessionOf(m proto.Message) string {
	switch m := m.(type) {
	case *command.SessionRenew:
		return m.Id
	case *command.SessionDestroy:
		return m.Id
	case *command.Txn:
		if len(m.Then) > 0 {
			return m.Then[0].Session
		}
	}
	return ""
}

// checkOwners checks that exactly the owner and the operators can use a session. It relies only on
// what the clients know, because the log and the model could have the same mistake as the nodes.
func (c *checker) checkOwners(h *history) {
	owners := map[string]string{}
	for _, s := range h.sessions {
		owners[s.id] = s.owner
	}
	for _, w := range h.writes {
		owner, known := owners[w.session]
		if !known {
			continue
		}
		mayUse := w.author == owner || !slices.Contains(tenants, w.author)
		for _, attempt := range w.attempts {
			switch {
			case attempt.status == http.StatusOK && !mayUse:
				c.report(attempt, "another name has used a session: it belongs to %s, not to %s", owner, w.author)
			case attempt.status == http.StatusForbidden && mayUse:
				c.report(attempt, "%s must be able to use a session of %s", w.author, owner)
			}
		}
	}
}

// checkRevocations checks that the cluster ends only sessions whose owner was revoked while they
// existed, and that no denied name logs in. No session of the workload depends on a check.
func (c *checker) checkRevocations() {
	for _, index := range c.deniedLogins {
		c.problems = append(c.problems, problem{text: fmt.Sprintf("a denied name has logged in at index %d", index)})
	}
	for _, e := range c.log {
		end, _ := e.Message.(*command.SessionDestroy)
		if end.GetAuthor() == "" {
			continue
		}
		at, wasRevoked := c.revokedAt[end.Id]
		if end.Author != command.AuthorRevocation || !wasRevoked || at > e.index {
			text := fmt.Sprintf("a session has ended without a cause: %s ends %s at index %d",
				end.Author, end.Id, e.index)
			c.problems = append(c.problems, problem{text: text})
		}
	}
}

// applyACL applies a change of the tokens, and notes the sessions that must end for it. It ignores
// the markers with which the nodes find them.
func (r *replayer) applyACL(e logEntry, m *command.Acl) {
	state := &r.model.ACL
	token, rule := state.Tokens[m.Id], proto.CloneOf(state.LoginRules[m.Id])
	r.applyToModel(e)
	lostLastToken := m.Step == command.Acl_DELETE_TOKEN && token != nil
	for _, other := range state.Tokens {
		lostLastToken = lostLastToken && other.Name != token.Name
	}
	ruleChanged := rule != nil && rule.Rule != state.LoginRules[m.Id].GetRule()
	wasRotated := m.Step == command.Acl_ROTATE_TOKEN && token != nil
	// Only the node that verifies a JWT refuses a denied name, so the model accepts such a login.
	if m.Step == command.Acl_LOGIN && state.Tokens[m.Id] != nil &&
		slices.Contains(state.LoginRules[loginRule].GetDeniedNames(), m.Name) {
		r.deniedLogins = append(r.deniedLogins, e.index)
	}
	ends := func(s *record.Session) bool {
		byToken := (lostLastToken || wasRotated) && s.Owner == token.Name
		byRule := ruleChanged && strings.HasPrefix(s.Owner, m.Id+"/")
		byDenial := rule != nil && !slices.Contains(rule.DeniedNames, s.Owner) &&
			slices.Contains(m.DeniedNames, s.Owner)
		return s.CreateIndex < e.index && (byToken || byRule || byDenial)
	}
	r.revoke(r.at(e.index), ends)
	if r.model.KeepsRevocations() {
		r.revocations = append(r.revocations, ends)
	}
}

// revoke notes that the sessions of a version must end for which ends returns true.
func (r *replayer) revoke(v *version, ends func(*record.Session) bool) {
	for id, s := range v.sessions {
		if !ends(s) {
			continue
		}
		v.revoked = append(slices.Clip(v.revoked), s.CreateIndex)
		if r.revokedAt[id] == 0 {
			r.revokedAt[id] = v.index
		}
	}
}

// checkSessions checks the list of all sessions at the end of a run.
func (v *version) checkSessions(list []wire.Session) error {
	got, want := map[string]string{}, map[string]string{}
	for _, s := range list {
		got[s.ID] = s.Owner
	}
	for id, s := range v.sessions {
		want[id] = s.Owner
		if slices.Contains(v.revoked, s.CreateIndex) {
			return fmt.Errorf("a session has survived the revocation of its owner: %s of %s at index %d",
				id, s.Owner, v.index)
		}
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("the sessions at index %d have the owners %v, and in the model %v", v.index, got, want)
	}
	return nil
}
