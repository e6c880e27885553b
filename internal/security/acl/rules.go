// Package acl decides what a token may do. It has the rules of policies and the decision; fsm
// stores policies and tokens, and api checks each request.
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
	return Deny, fmt.Errorf("level %q is not one of %s", s, strings.Join(levelNames[:], ", "))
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

// The resources. The first three have names; a rule for one of the others has none.
const (
	Keys Resource = iota
	Services
	Hosts // write: running the host agent with the name
	Sessions
	Checks  // nodes, and checks that can read from addresses that only a node can reach
	Cluster // membership and maintenance
	Data    // backup, restore, snapshot, import
	ACL     // tokens and policies
	resources
)

var resourceNames = [resources]string{"keys", "services", "hosts", "sessions", "checks", "cluster", "data", "acl"}

func (r Resource) String() string { return resourceNames[r] }

// Named reports whether rules for r are by name.
func (r Resource) Named() bool { return r <= Hosts }

// ParseResource is the inverse of String.
func ParseResource(s string) (Resource, error) {
	if i := slices.Index(resourceNames[:], s); i >= 0 {
		return Resource(i), nil
	}
	return 0, fmt.Errorf("resource %q is not one of %s", s, strings.Join(resourceNames[:], ", "))
}

// Rules are the rules of one policy. Access that no rule grants is denied.
//
// A name that ends in "/", or is empty, is a prefix; every other name is exact. "key:" before a
// name makes it exact, whatever follows. The names of services and hosts ignore case.
type Rules struct {
	Keys     map[string]Level `json:"keys,omitempty"`
	Services map[string]Level `json:"services,omitempty"`
	Hosts    map[string]Level `json:"hosts,omitempty"`
	Sessions *Level           `json:"sessions,omitempty"`
	Checks   *Level           `json:"checks,omitempty"`
	Cluster  *Level           `json:"cluster,omitempty"`
	Data     *Level           `json:"data,omitempty"`
	ACL      *Level           `json:"acl,omitempty"`
}

// of returns the rule for a resource without names, or nil.
func (r *Rules) of(res Resource) *Level {
	return [resources]*Level{Sessions: r.Sessions, Checks: r.Checks, Cluster: r.Cluster, Data: r.Data, ACL: r.ACL}[res]
}

// named returns the rules for a resource with names.
func (r *Rules) named(res Resource) map[string]Level {
	return [...]map[string]Level{Keys: r.Keys, Services: r.Services, Hosts: r.Hosts}[res]
}

// Parse reads rules in JSON. Unknown fields and levels are errors, and so are names with wildcards,
// because a misspelt rule must not be ignored.
func Parse(text []byte) (Rules, error) {
	var r Rules
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil {
		return Rules{}, fmt.Errorf("rules: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return Rules{}, errors.New("rules: unexpected data after the JSON object")
	}
	for res := range Hosts + 1 {
		for _, name := range slices.Sorted(maps.Keys(r.named(res))) {
			if err := checkName(res, name); err != nil {
				return Rules{}, fmt.Errorf("%s %q: %w", res, name, err)
			}
		}
	}
	return r, nil
}

// checkName refuses a name that seems to cover names that it does not match. Such a rule with
// "deny" would protect nothing.
func checkName(r Resource, text string) error {
	wildcard, one := strings.IndexAny(text, "*?"), strings.TrimSuffix(r.String(), "s")
	switch {
	case r != Keys && strings.Contains(text, "/"):
		return fmt.Errorf(`the name of a %s has no slash: name one %[1]s, or "" for all`, one)
	case wildcard < 0 || strings.HasPrefix(text, exactMark):
		return nil
	case r != Keys:
		return fmt.Errorf(`rules have no wildcards: use "" for all %s, or %q for the %s with exactly this name`, r, exactMark+text, one)
	}
	prefix := text[:strings.LastIndexByte(text[:wildcard], '/')+1]
	return fmt.Errorf("rules have no wildcards: use %q for all keys with that prefix, or %q for the key with exactly this name", prefix, exactMark+text)
}

// pattern is the set of names that a rule matches: one name, or all names with a prefix.
type pattern struct {
	name   string
	prefix bool
}

func (p pattern) matches(name string) bool {
	return name == p.name || (p.prefix && strings.HasPrefix(name, p.name))
}

// exactMark before a name makes it exact.
const exactMark = "key:"

func parseName(r Resource, text string) pattern {
	name, exact := strings.CutPrefix(text, exactMark)
	if r != Keys {
		name = keys.Fold(name)
	}
	return pattern{name, !exact && (name == "" || strings.HasSuffix(name, "/"))}
}
