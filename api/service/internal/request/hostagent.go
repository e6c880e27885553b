package request

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// HostStore has the registry of one host, on its host agent.
type HostStore interface {
	// State returns the newest state.
	State() *registry.State
	// Apply applies a *command.Batch, which is durable on return, or a *command.CheckUpdate. secret
	// is that of the caller if it registers an instance, and otherwise nil.
	Apply(ctx context.Context, m proto.Message, secret *string) (*command.Result, error)
	// Identify returns the permissions for a secret, which may be empty. Unless current is set,
	// they may come from a cache.
	Identify(ctx context.Context, secret string, current bool) (*acl.Identity, error)
}

// IdentifyOnHost is identify on a host agent.
func IdentifyOnHost(ctx context.Context, c *Caller, current bool) (err error) {
	who, err := c.backend.Host.Identify(ctx, c.origin.Secret(), current)
	if err == nil {
		c.who = who
	}
	return err
}

func (c *Caller) applyOnHost(ctx context.Context, m proto.Message) (*command.Result, error) {
	var secret *string
	if c.Registers {
		secret = new(c.origin.Secret())
	}
	return c.backend.Host.Apply(ctx, m, secret)
}

// ReauthorizeOnHost checks the required permission with the current rules of the token.
func ReauthorizeOnHost(ctx context.Context, c *Caller) error {
	return cmp.Or(IdentifyOnHost(ctx, c, true), Check(c, c.required))
}
