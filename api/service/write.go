package service

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

// apply authorizes and proposes a command, notes its names for the audit log, and sets the caller's
// position. If the command was applied without effect, it returns both the result and an *Error.
func (c *Caller) apply(ctx context.Context, t command.Type, m proto.Message) (*command.Result, error) {
	c.note(m)
	if err := c.admit(m); err != nil {
		return nil, err
	}
	return c.propose(ctx, t, m)
}

// admit returns an error if the caller may not propose a command now.
func (c *Caller) admit(m proto.Message) error {
	if err := c.origin.Admit(); err != nil { // a request with a body that the handler does not read
		return err
	}
	if err := c.mayPropose(m); err != nil {
		return err
	}
	return c.s.mayWrite()
}

// propose is apply for a command that is admitted.
func (c *Caller) propose(ctx context.Context, t command.Type, m proto.Message) (*command.Result, error) {
	ctx = raftstore.WithTiming(raftstore.WithRequestID(ctx, c.RequestID), &c.timing)
	ctx, cancel := context.WithTimeout(ctx, c.s.cfg.WriteTimeout)
	idem := c.idempotencyKey()
	if idem != "" {
		ctx = raftstore.ForClient(ctx, c.client())
	}
	defer cancel()
	if err := c.auditAhead(ctx, t, m); err != nil {
		return nil, err
	}
	res, err := c.submit(ctx, t, m, idem, c.mayPropose)
	if err != nil {
		return nil, outcome(err)
	}
	return c.result(m, res)
}

// submit is the only way from a request to the log. The entry has no effect if the caller's token
// or one of its policies has changed before it. submit then authorizes the command again, also with
// may unless that is nil, and repeats it.
func (c *Caller) submit(ctx context.Context, t command.Type, m proto.Message, idempotencyKey string, may func(proto.Message) error) (*command.Result, error) {
	c.origin.EndTurn()
	if c.s.host != nil {
		return c.applyOnHost(ctx, m)
	}
	for {
		res, err := c.s.node.Apply(c.withIdentity(ctx), t, m, idempotencyKey)
		if err != nil || res.Code != command.Result_ACCESS_CHANGED {
			return res, err
		}
		before := c.who
		if err := c.catchUp(ctx); err != nil {
			return nil, err
		}
		if may != nil {
			if err := may(m); err != nil {
				return nil, err
			}
		}
		if !c.who.KeepsLevels(before.Permissions) { // the operation may have relied on the lost level
			return nil, errWriteOutdated
		}
	}
}

var errWriteOutdated = &Error{Code: "not_ready", RetryAfter: retrySoon,
	Text: "the write was not applied, because the policies of its token changed meanwhile; send it again"}

// withIdentity returns a context whose commands depend on the caller's token and its policies.
func (c *Caller) withIdentity(ctx context.Context) context.Context {
	if c.tokens == nil {
		return ctx
	}
	return acl.NewContext(ctx, c.who)
}

// catchUp renews the caller's identity after the log has refused it. It returns an error if the
// token no longer allows the request.
func (c *Caller) catchUp(ctx context.Context) error {
	refused := c.who.Version
	if err := c.s.askLeader(ctx, c.s.cfg.ReadTimeout); err != nil {
		return err
	}
	if err := c.recheck(); err != nil {
		return err
	}
	if c.who.Version == refused { // the token has expired, and this node's clock is behind
		return errUnknownToken
	}
	return nil
}

// result sets the caller's position, and returns an error for a refusal.
func (c *Caller) result(m proto.Message, res *command.Result) (*command.Result, error) {
	leader, _, _ := c.s.node.Leader()
	c.setPosition(Position{Index: res.Index, Leader: leader})
	if res.Code != command.Result_OK {
		return res, c.withoutSession(refused(m, res))
	}
	c.noteBranch(m, res)
	return res, nil
}

// applyDerived is apply for a command that depends on this node or on its state. A retry derives
// another command, so the idempotency key stands for the request instead.
func (c *Caller) applyDerived(ctx context.Context, t command.Type, m proto.Message) (*command.Result, error) {
	if c.IdempotencyKey != "" {
		ctx = raftstore.ForRequest(ctx, c.origin.Hash())
	}
	return c.apply(ctx, t, m)
}

// mayWrite refuses writes if the node's join addresses lead to another cluster. The clients mean
// that cluster, and the data here is lost when the node joins it.
func (s *Service) mayWrite() error {
	if s.host != nil {
		return nil
	}
	if err := s.cluster.Fault(); err != nil {
		return notReady(err)
	}
	return nil
}

// idempotencyKey returns the key for the log. With tokens it is a hash that includes the token's
// id, so that no token gets the result of another one.
func (c *Caller) idempotencyKey() string {
	if c.IdempotencyKey == "" || !c.s.cfg.ACL {
		return c.IdempotencyKey
	}
	sum := sha256.Sum256([]byte(c.who.ID() + "\x00" + c.IdempotencyKey))
	return hex.EncodeToString(sum[:])
}

// outcome turns an error into "outcome unknown" unless it says that nothing was applied.
func outcome(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		if !raftstore.NotApplied(err) && !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			return raftstore.Unknown(err)
		}
	}
	return err
}

// client returns the token or the address for whose share an idempotency result counts.
func (c *Caller) client() string {
	if c.who.Token == nil {
		return c.origin.Client()
	}
	client := "token:" + c.who.ID()
	return client[:min(len(client), command.MaxClientLen)]
}
