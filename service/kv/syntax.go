package kv

import (
	"context"
	"time"

	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// yamlWait bounds the wait for KV.yamlSlot. It is longer than one check.
const yamlWait = 15 * time.Second

// CheckSyntax is Language.Check within the node's memory. It may release the caller's worker slot.
// It is expensive, so check first that the caller may write the value.
func (k *KV) CheckSyntax(
	ctx context.Context, c *request.Caller, language syntax.Language, value []byte,
) (*syntax.Problem, error) {
	if language == syntax.YAML {
		c.Ticket().ReleaseWorker()
		select {
		case k.yamlSlot <- struct{}{}:
			defer func() { <-k.yamlSlot }()
		case <-time.After(yamlWait):
			return nil, apierror.Overloaded("the node is checking the YAML of other users: try again")
		case <-ctx.Done():
			return nil, apierror.ErrClientGone
		}
	}
	return language.Check(ctx, value), nil
}
