package registry

import (
	"slices"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// Previous returns the check in old whose status and output c keeps when it is registered again;
// nil if c starts anew. Elements of old may be nil. A new check is critical until its first result,
// so without this rule every repeated registration would take an instance out of discovery.
//
// The previous check tests the same thing: it has the same kind, target and arguments. One with the
// same id is preferred, but the id may differ, because clients often leave it to be derived:
// "service:web" becomes "service:web:1" when its instance gets a second check. A check without a
// target, such as a TTL check, is identified only by its id.
//
// The state machine calls Previous, so a change of the rule changes the effect of log entries.
func Previous(old []*record.Check, c *record.Check) *record.Check {
	var renamed *record.Check
	for _, o := range old {
		if o == nil || !testsTheSame(o, c) {
			continue
		}
		if o.Id == c.Id {
			return o
		}
		if renamed == nil && c.Target != "" {
			renamed = o
		}
	}
	return renamed
}

func testsTheSame(a, b *record.Check) bool {
	return a.Kind == b.Kind && a.Target == b.Target && slices.Equal(a.Args, b.Args)
}
