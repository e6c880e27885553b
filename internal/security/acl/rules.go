// Package acl decides what a token may do. It has the rules of policies and the decision; fsm
// stores policies and tokens, and service/request checks each request. See
// internal/security/DESIGN.md.
package acl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Level is how much a rule allows. Each level includes those before it.
type Level uint8

// The levels.
const (
	Deny  Level = iota
	List        // names without values
	Read        // values
	Write       // changes
)

var levelNames = [...]string{"deny", "list", "read", "write"}

func (l Level) String() string { return levelNames[l] }

// ParseLevel is the inverse of String.
func ParseLevel(s string) (Level, error) {
	if i := slices.Index(levelNames[:], s); i >= 0 {
		return Level(i), nil
	}
	return Deny, fmt.Errorf("level %.100q is not one of %s", s, strings.Join(levelNames[:], ", "))
}

// merge returns the level of two rules for the same names: Deny if one of them denies, and
// otherwise the higher one.
func (l Level) merge(other Level) Level {
	if l == Deny || other == Deny {
		return Deny
	}
	return max(l, other)
}

// MarshalText implements encoding.TextMarshaler.
func (l Level) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Level) UnmarshalText(text []byte) (err error) {
	*l, err = ParseLevel(string(text))
	return err
}

// Resource is the subject of a rule.
type Resource uint8

// The resources. Those up to Hosts have names; a rule for one of the others has none.
const (
	Keys Resource = iota
	Services
	Events       // user events
	Agents       // read: the description and the metrics of an agent; write: its reload and its leave
	Nodes        // Checks and Hosts for single nodes; see Rules.Nodes
	NodeSessions // Sessions for single nodes
	Hosts        // write: running the host agent with the name
	Sessions
	Checks  // nodes, and checks that can read from addresses that only a node can reach
	Cluster // membership and maintenance
	Data    // backup, restore, snapshot, import
	ACL     // tokens and policies
	resources
)

var resourceNames = [resources]string{
	"keys", "services", "events", "agents", "nodes", "node_sessions", "hosts", "sessions", "checks", "cluster",
	"data", "acl",
}

func (r Resource) String() string { return resourceNames[r] }

// Named reports whether rules for r are by name.
func (r Resource) Named() bool { return r <= Hosts }

// inCatalog reports whether the names of r are those of services or nodes, which ignore case and
// have no slash.
func (r Resource) inCatalog() bool { return r != Keys && r != Events }

// ParseResource is the inverse of String.
func ParseResource(s string) (Resource, error) {
	if i := slices.Index(resourceNames[:], s); i >= 0 {
		return Resource(i), nil
	}
	return 0, fmt.Errorf("resource %.100q is not one of %s", s, strings.Join(resourceNames[:], ", "))
}

// Rules are the rules of one policy. Access that no rule grants is denied.
//
// A name that ends in "/", or is empty, is a prefix; every other name is exact. "key:" before a
// name makes it exact, and "prefix:" makes it a prefix, whatever follows. Only the names of keys
// and events are case-sensitive.
type Rules struct {
	Keys     map[string]Level `json:"keys,omitempty"`
	Services map[string]Level `json:"services,omitempty"`
	Events   map[string]Level `json:"events,omitempty"`
	Agents   map[string]Level `json:"agents,omitempty"`
	// Nodes limits a token to some nodes, as Consul's node rules do. A token with any such rule
	// finds only the instances on nodes that it may read. Each rule also counts for Hosts, and
	// Checks is the level that the token has on all nodes.
	Nodes    map[string]Level `json:"nodes,omitempty"`
	Hosts    map[string]Level `json:"hosts,omitempty"`
	Sessions *Level           `json:"sessions,omitempty"`
	Checks   *Level           `json:"checks,omitempty"`
	Cluster  *Level           `json:"cluster,omitempty"`
	Data     *Level           `json:"data,omitempty"`
	ACL      *Level           `json:"acl,omitempty"`
	// NodeSessions has levels for the sessions of single nodes, as Consul's session rules do.
	// Sessions is the same as a rule for all nodes.
	NodeSessions map[string]Level `json:"node_sessions,omitempty"`
}

// plain returns the field for a resource without names.
func (r *Rules) plain(res Resource) **Level {
	return [...]**Level{Sessions: &r.Sessions, Checks: &r.Checks, Cluster: &r.Cluster, Data: &r.Data, ACL: &r.ACL}[res]
}

// named returns the field for a resource with names.
func (r *Rules) named(res Resource) *map[string]Level {
	return [...]*map[string]Level{
		Keys: &r.Keys, Services: &r.Services, Events: &r.Events, Agents: &r.Agents, Nodes: &r.Nodes, Hosts: &r.Hosts,
		NodeSessions: &r.NodeSessions,
	}[res]
}

// Add adds a rule; name is empty for a resource without names. If r has a rule for that name, the
// two count as they would in two policies of a token.
func (r *Rules) Add(res Resource, name string, level Level) {
	if !res.Named() {
		if have := *r.plain(res); have != nil {
			level = level.merge(*have)
		}
		*r.plain(res) = &level
		return
	}
	if *r.named(res) == nil {
		*r.named(res) = map[string]Level{}
	}
	byName := *r.named(res)
	if have, ok := byName[name]; ok {
		level = level.merge(have)
	}
	byName[name] = level
}

// AddAll adds all rules of another policy.
func (r *Rules) AddAll(other Rules) {
	for res := range resources {
		for _, rule := range other.written(res) {
			r.Add(res, rule.text, rule.level)
		}
	}
}

// rule is one rule of a policy, as it is written. text is empty for a resource without names.
type rule struct {
	resource Resource
	text     string
	level    Level
}

func (r rule) pattern() pattern { return parseName(r.resource, r.text) }

// deciding returns the rules that count for a resource. Those for single nodes overlap with others.
func (r *Rules) deciding(res Resource) []rule {
	switch res {
	case Checks, Nodes:
		return append(r.written(Checks), r.written(Nodes)...)
	case Sessions, NodeSessions:
		return append(r.written(Sessions), r.written(NodeSessions)...)
	case Hosts:
		return append(r.written(Hosts), r.written(Nodes)...)
	}
	return r.written(res)
}

// written returns the rules that the policy has under the name of a resource.
func (r *Rules) written(res Resource) (all []rule) {
	if res.Named() {
		for text, level := range *r.named(res) {
			all = append(all, rule{res, text, level})
		}
	} else if level := *r.plain(res); level != nil {
		all = append(all, rule{res, "", *level})
	}
	return all
}

// Parse reads rules in JSON. Unknown fields and levels are errors, and so are names with wildcards,
// because a misspelt rule must not be ignored.
func Parse(text []byte) (Rules, error) {
	var r Rules
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil {
		return Rules{}, fmt.Errorf("rules: %.300s", err.Error())
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return Rules{}, errors.New("rules: unexpected data after the JSON object")
	}
	for res := range Hosts + 1 {
		for _, name := range slices.Sorted(maps.Keys(*r.named(res))) {
			if err := CheckName(res, name); err != nil {
				return Rules{}, fmt.Errorf("%s %.200q: %w", res, name, err)
			}
		}
	}
	return r, nil
}

// CheckName refuses a name that seems to cover names that it does not match. Such a rule with
// "deny" would protect nothing.
func CheckName(r Resource, text string) error {
	wildcard := strings.IndexAny(text, "*?")
	switch {
	case r.inCatalog() && strings.Contains(text, "/"):
		return fmt.Errorf(`the names of %s may not contain a slash: `+
			`write one name, "prefix:" and the start of several, or "" for all`, r)
	case strings.HasPrefix(text, prefixMark) && strings.HasSuffix(text, "*"):
		return fmt.Errorf("wildcards are not supported: use %.200q for all %s with that prefix",
			strings.TrimRight(text, "*"), r)
	case wildcard < 0 || isMarked(text):
		return nil
	}
	return fmt.Errorf("wildcards are not supported: "+
		"use %.200q for all %s with that prefix, or %.200q for exactly this name",
		Prefix(text[:wildcard]), r, Exact(text))
}

// pattern is the set of names that a rule matches: one name, or all names with a prefix.
type pattern struct {
	name   string
	prefix bool
}

func (p pattern) matches(name string) bool {
	return name == p.name || (p.prefix && strings.HasPrefix(name, p.name))
}

// These marks before a name make it exact or a prefix, whatever it ends in.
const (
	exactMark  = "key:"
	prefixMark = "prefix:"
)

func isMarked(text string) bool {
	return strings.HasPrefix(text, exactMark) || strings.HasPrefix(text, prefixMark)
}

func looksLikePrefix(name string) bool { return name == "" || strings.HasSuffix(name, "/") }

// needsMark reports whether a name without a mark would be refused or taken for another name.
func needsMark(name string) bool { return isMarked(name) || strings.ContainsAny(name, "*?") }

// Exact returns the shortest way to write one name in [Rules].
func Exact(name string) string {
	if needsMark(name) || looksLikePrefix(name) {
		return exactMark + name
	}
	return name
}

// Prefix returns the shortest way to write all names with a prefix in [Rules].
func Prefix(prefix string) string {
	if needsMark(prefix) || !looksLikePrefix(prefix) {
		return prefixMark + prefix
	}
	return prefix
}

func parseName(r Resource, text string) pattern {
	p := pattern{name: text, prefix: looksLikePrefix(text)}
	if name, ok := strings.CutPrefix(text, exactMark); ok {
		p = pattern{name: name}
	} else if name, ok := strings.CutPrefix(text, prefixMark); ok {
		p = pattern{name: name, prefix: true}
	}
	if r.inCatalog() {
		p.name = keys.Fold(p.name)
	}
	return p
}
