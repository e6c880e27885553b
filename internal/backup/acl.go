package backup

import (
	"bytes"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

// ACLCounter counts the tokens and policies that are read from Source. The counts are complete
// after io.EOF. Those of an increment are the changed and the deleted ones.
type ACLCounter struct {
	snapshot.Source
	Tokens, Policies uint64
}

var tokenPrefix, policyPrefix = keys.ACLTokenKey(""), keys.ACLPolicyKey("")

// Next implements snapshot.Source.
func (c *ACLCounter) Next() (snapshot.Record, error) {
	r, err := c.Source.Next()
	switch {
	case err != nil:
	case bytes.HasPrefix(r.Key, tokenPrefix):
		c.Tokens++
	case bytes.HasPrefix(r.Key, policyPrefix):
		c.Policies++
	}
	return r, err
}
