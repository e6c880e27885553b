package registry

import (
	"context"
	"crypto/sha256"
	"time"
	"uuid"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Sessions has the operations on sessions. Each needs write access to the sessions of the node.
// Only the owner of a session and operators may renew or destroy it; other callers get forbidden. A
// change is committed when its operation returns. Frontends read sessions through [Backend.Read].
type Sessions struct{ registry *Registry }

// NewSessions returns the operations on sessions, which may depend on the nodes and checks of r.
func NewSessions(r *Registry) *Sessions { return &Sessions{registry: r} }

// DefaultLockDelay is the lock delay of a session whose request has none. In this time the holder
// of an expired session must notice the loss and finish its work.
const DefaultLockDelay = 15 * time.Second

// SessionSpec describes a new session.
type SessionSpec struct {
	Name string
	// TTL is how long the session exists without a renewal; 0 = until it is destroyed.
	TTL time.Duration
	// Grace extends the TTL without being shown as a part of it.
	Grace time.Duration
	// LockDelay is how long its keys cannot be acquired after it has ended.
	LockDelay time.Duration
	// DeleteKeys deletes its keys when it ends. Otherwise they are released.
	DeleteKeys bool
	// Binding, if not nil, also ends the session with a node or a check.
	Binding *SessionBinding
}

// Create creates a session, and returns its id and the index of the entry. With an idempotency key,
// a repeated request returns the same id. Errors for a binding: ErrNodeNotFound,
// *FailingCheckError.
func (s *Sessions) Create(
	ctx context.Context, c *request.Caller, spec SessionSpec,
) (id string, index uint64, err error) {
	if err := request.Require(c, permission.OnSessions(acl.Write)); err != nil {
		return "", 0, err
	}
	create := &command.SessionCreate{
		Id: NewID(c, "session"), Name: spec.Name, Node: s.registry.AgentOf(c),
		Ttl: int64(spec.TTL + spec.Grace), Grace: int64(spec.Grace), LockDelay: int64(spec.LockDelay),
	}
	if spec.DeleteKeys {
		create.Behavior = command.SessionCreate_DELETE
	}
	if spec.Binding != nil {
		err = s.bind(ctx, c, spec.Binding, create)
	} else {
		err = s.authorize(ctx, c, nodeWithID(create.Node))
	}
	if err != nil {
		return "", 0, err
	}
	res, err := request.ApplyDerived(ctx, s.registry.backend, c, create)
	if err != nil {
		return "", 0, err
	}
	return create.Id, res.Index, nil
}

// authorize requires write access to the sessions of a node. Most tokens have it for all nodes. It
// calls nodeOf only for the other tokens.
func (s *Sessions) authorize(
	ctx context.Context, c *request.Caller, nodeOf func(request.View) (*record.Node, error),
) error {
	if all := permission.On(acl.Sessions, acl.Write); c.Allows(all) {
		return request.Require(c, all)
	}
	if err := request.Require(c, permission.OnSessions(acl.Write)); err != nil {
		return err
	}
	// A hidden session must not count as missing, because /v1 would report its end as a success.
	v, _, err := request.ReadUnfiltered(ctx, s.registry.backend, c, request.ReadOptions{}, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	node, err := nodeOf(v)
	if err != nil {
		return err
	}
	return request.Require(c, permission.OnNamed(acl.NodeSessions, acl.Write).For([]byte(node.Name)))
}

func nodeWithID(id string) func(request.View) (*record.Node, error) {
	return func(v request.View) (*record.Node, error) { return v.Node(id) }
}

func nodeOfSession(id string) func(request.View) (*record.Node, error) {
	return func(v request.View) (*record.Node, error) {
		session, _, err := v.Session(id)
		if err != nil {
			return nil, err
		}
		return v.Node(session.Node)
	}
}

// NewID returns a random id for a kind of record. With an idempotency key the id is a hash of that
// key, because a retry through another node must return the same id.
func NewID(c *request.Caller, kind string) string {
	if key := request.IdempotencyKey(c); key != "" {
		sum := sha256.Sum256([]byte("konsul " + kind + " " + key))
		return uuid.UUID(sum[:16]).String()
	}
	return uuid.New().String()
}

// Renew restarts the TTL of a session and returns it; 0 = the session has none. Error:
// registry.ErrSessionNotFound.
func (s *Sessions) Renew(ctx context.Context, c *request.Caller, id string) (time.Duration, error) {
	if err := s.authorize(ctx, c, nodeOfSession(id)); err != nil {
		return 0, err
	}
	res, err := request.Apply(ctx, s.registry.backend, c, &command.SessionRenew{Id: id})
	return time.Duration(res.GetTtl()), err
}

// Destroy ends a session, and returns the index of the entry. Its keys are released or deleted, and
// their lock delay begins. Error: registry.ErrSessionNotFound.
func (s *Sessions) Destroy(ctx context.Context, c *request.Caller, id string) (index uint64, err error) {
	if err := s.authorize(ctx, c, nodeOfSession(id)); err != nil {
		return 0, err
	}
	res, err := request.Apply(ctx, s.registry.backend, c, &command.SessionDestroy{Id: id})
	return res.GetIndex(), err
}

// EndLockDelays ends the lock delay of a key, or with prefix those of all keys that begin with it.
// It returns their number and the index of the last entry. It needs an operator.
//
// It refuses an idempotency key: a prefix may take several entries, and the key would cover only
// the first.
func (s *Sessions) EndLockDelays(
	ctx context.Context, c *request.Caller, key []byte, prefix bool,
) (ended, index uint64, err error) {
	if err := request.Require(c, permission.On(acl.Sessions, acl.Write)); err != nil {
		return 0, 0, err
	}
	if c.IdempotencyKey != "" {
		return 0, 0, apierror.BadRequest("remove the Idempotency-Key header: this request is safe to repeat")
	}
	res, err := request.Apply(ctx, s.registry.backend, c, &command.LockDelayEnd{Key: key, Prefix: prefix})
	return res.GetCount(), res.GetIndex(), err
}

// DeletesKeys reports whether the end of a session deletes its keys.
func DeletesKeys(s *record.Session) bool { return s.Behavior == uint32(command.SessionCreate_DELETE) }

// MayEndSession reports whether Destroy would accept the caller, so that a frontend can offer it.
func MayEndSession(c *request.Caller, s *record.Session, nodeName string) bool {
	who := c.Identity()
	onNode := who.AllowsName(acl.NodeSessions, []byte(nodeName), acl.Write)
	return onNode && who.MayUseSessionOf(s.Owner)
}
