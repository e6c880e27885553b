package kv

import (
	"context"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

const (
	// maxYAML bounds the bytes of YAML that are checked at a time, each of which can take 200 bytes
	// of memory. One client can check the largest value, and leaves a reserve for the others.
	maxYAML = keys.MaxValueLen * 5 / 4
	// minYAML is the least that a check counts for, which bounds the checks that run at a time.
	minYAML = 16 << 10
	// yamlWait bounds the wait for a check. It is longer than one check.
	yamlWait = 15 * time.Second
)

// CheckSyntax is Edit.Check within the node's memory. It may release the caller's worker slot.
// It is expensive, so check first that the caller may write the value.
func (k *KV) CheckSyntax(ctx context.Context, c *request.Caller, e syntax.Edit) (*syntax.Problem, error) {
	if e.ParsesYAML() {
		c.Ticket().ReleaseWorker()
		wait, cancel := context.WithTimeout(ctx, yamlWait)
		defer cancel()
		memory := &fair.Claim{Quota: k.yaml}
		if err := memory.Add(wait, c.Tenant(), int64(max(len(e.Old), len(e.New), minYAML))); err != nil {
			return nil, apierror.Overloaded("the node is checking too much YAML at the same time: try again")
		}
		defer memory.Release()
	}
	return e.Check(ctx), nil
}
