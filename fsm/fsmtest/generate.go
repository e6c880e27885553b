package fsmtest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Generator makes random commands for few keys, so that they interact.
type Generator struct {
	Rand *rand.Rand
	// variants makes choices that no later command depends on. They do not use Rand, because some
	// tests have a seed that was chosen for its history.
	variants *rand.Rand
	// Keys is how many keys there are.
	Keys int
	// Drops adds entries that drop the history. Most tests read all earlier states.
	Drops bool
	sent  []Command // the commands with an idempotency key
	// now is cluster time; a new leader may start a little before it.
	now int64
}

// NewGenerator returns a generator that makes the same commands for the same seed.
func NewGenerator(seed uint64, keys int) *Generator {
	return &Generator{Rand: rand.New(rand.NewPCG(seed, 1)), variants: rand.New(rand.NewPCG(seed, 2)), Keys: keys}
}

// Next makes a command. It reads the model, so that many conditions hold. Nearly all commands have
// a stamp.
func (g *Generator) Next(model *Model) Command {
	c := g.next(model)
	if m, ok := c.Message.(*command.ServiceDelete); ok && m.Id != "" && g.variants.IntN(3) == 0 {
		m.Failed = true
		m.NodeFailure = g.variants.Int64N(2)
	}
	if c.Type == command.Type_TYPE_NODE_SET && g.variants.IntN(3) == 0 {
		c = Command{Type: command.Type_TYPE_USER_EVENT, Message: g.userEvent()}
	}
	switch p := g.variants.IntN(60); {
	case model.format == 0 && p < 2: // so a log has entries of both formats
		c = Raise()
	case model.format != 0 && p == 0:
		limit := &command.TokenLimit{Id: fmt.Sprint("t", g.variants.IntN(6)), Ttl: g.variants.Int64N(3) * 1e9}
		m := &command.Acl{Step: command.Acl_LIMIT_TOKENS, Limits: []*command.TokenLimit{limit}}
		c = Command{Type: command.Type_TYPE_ACL, Message: m}
	case model.format != 0 && p == 1:
		c = Command{Type: command.Type_TYPE_ACL, Message: g.signInKey(model)}
	}
	g.sign(model, &c)
	g.now += g.Rand.Int64N(int64(500 * time.Millisecond))
	switch p := g.Rand.IntN(200); {
	case p < 10: // by a leader that is not ready yet
		c.Stamp = 0
	case p < 14: // a new leader does not know the time that no entry has used
		g.now = max(g.now-int64(time.Second), 1)
		c.Stamp = g.now
	case p < 16: // a long time without a leader or without writes
		g.now += g.Rand.Int64N(int64(2 * time.Hour))
		c.Stamp = g.now
	default:
		c.Stamp = g.now
	}
	// With whole seconds, neighboring entries often share a time, as those of one append do.
	c.Wall = record.WallMicros(time.Unix(1e9, g.now).Truncate(time.Second))
	return c
}

func (g *Generator) next(model *Model) Command {
	r := g.Rand
	if g.Drops && r.IntN(12) == 0 {
		key := g.Key()
		return DropHistory(key[:r.IntN(len(key)+1)])
	}
	if model.Index > 0 && r.IntN(50) == 0 {
		index, done := 1+r.Uint64N(model.Index+1), r.IntN(2) == 0
		marker := &command.BackupMarker{Random: uint32(r.Uint64N(index) + r.Uint64N(2))}
		if done {
			marker.Full = index
		}
		if marker.Full == 0 && marker.Random%5 == 0 {
			marker.Timeline = marker.Random
		}
		return Command{Type: command.Type_TYPE_BACKUP_MARKER, Message: marker}
	}
	if r.IntN(6) == 0 {
		return Command{Type: command.Type_TYPE_ACL, Message: g.access()}
	}
	if r.IntN(16) == 0 {
		return Command{Type: command.Type_TYPE_ACL, Message: g.login(model)}
	}
	if r.IntN(20) == 0 {
		if r.IntN(3) == 0 {
			return Command{Type: command.Type_TYPE_NODE_DELETE, Message: &command.NodeDelete{Id: g.node()}}
		}
		return Command{
			Type:    command.Type_TYPE_NODE_SET,
			Message: &record.Node{Id: g.node(), Name: "node", Lost: r.IntN(2) == 0},
		}
	}
	switch p := r.IntN(100); {
	case p < 1:
		return Command{
			Type:    command.Type_TYPE_CLUSTER_INIT,
			Message: &command.ClusterInit{ClusterId: fmt.Sprintf("c%d", r.IntN(2))},
		}
	case p < 3:
		return Command{Type: command.Type_TYPE_MEMBER_SET, Message: &command.MemberSet{
			Id:          g.node(),
			RaftAddress: fmt.Sprintf("10.0.0.%d:1", r.IntN(9)),
			ApiAddress:  "x:2",
			WantVoter:   r.IntN(2) == 0,
			Incarnation: fmt.Sprint("i", r.IntN(3)),
		}}
	case p < 4:
		return Command{Type: command.Type_TYPE_MEMBER_REMOVE, Message: &command.MemberRemove{Id: g.node()}}
	case p < 8 && len(g.sent) > 0: // a retry, or a key used again for something else
		again := g.sent[r.IntN(len(g.sent))]
		if r.IntN(4) == 0 {
			again.Message = g.txn(model)
			again.Type = command.Type_TYPE_TXN
		}
		return again
	}
	c := Command{Type: command.Type_TYPE_TXN, Message: g.txn(model)}
	if r.IntN(2) == 0 {
		c = g.registry(model)
	} else if r.IntN(8) == 0 {
		c = g.bulk(model)
	}
	if r.IntN(8) == 0 {
		c.Key = fmt.Sprintf("idem-%d", r.Uint64())
		c.Client = fmt.Sprintf("client-%d", r.IntN(3))
		g.sent = append(g.sent, c)
	}
	return c
}

func (g *Generator) node() string { return fmt.Sprintf("n%d", g.Rand.IntN(4)) }

// Key makes a key; some are a prefix of others, some are odd.
func (g *Generator) Key() string {
	n := g.Rand.IntN(g.Keys)
	switch n % 5 {
	case 0:
		return fmt.Sprintf("a/%d", n)
	case 1:
		return fmt.Sprintf("a/%d/b", n-1)
	case 2:
		return fmt.Sprintf("b\x00%d", n)
	default:
		return fmt.Sprintf("c%d", n)
	}
}

func (g *Generator) txn(model *Model) *command.Txn {
	r := g.Rand
	txn := &command.Txn{}
	if r.IntN(4) == 0 {
		for range 1 + r.IntN(2) {
			txn.Compare = append(txn.Compare, g.compare(model))
		}
		txn.Else = g.ops(model, r.IntN(3))
	}
	n := 1
	if r.IntN(3) == 0 {
		n = r.IntN(8)
	}
	txn.Then = g.ops(model, n)
	return txn
}

func (g *Generator) ops(model *Model, n int) []*command.Op {
	var ops []*command.Op
	for range n {
		ops = append(ops, g.op(model))
	}
	return ops
}

func (g *Generator) op(model *Model) *command.Op {
	r, key := g.Rand, g.Key()
	switch p := r.IntN(100); {
	case p < 10:
		deltas := []int64{1, 1, -3, 0, math.MaxInt64, math.MinInt64}
		op := Add(key, deltas[r.IntN(len(deltas))])
		op.Ttl = g.ttl(2)
		return g.cas(model, op)
	case p < 40:
		op := Set(key, g.value())
		op.Flags = uint64(r.IntN(3))
		op.Ttl = g.ttl(2)
		return g.cas(model, g.again(model, op))
	case p < 52:
		op := Set(g.lockKey(model), g.value())
		op.Kind, op.Session, op.Ttl = command.Op_ACQUIRE, g.session(model), g.ttl(4)
		return g.cas(model, g.again(model, op))
	case p < 60:
		op := &command.Op{Kind: command.Op_RELEASE, Key: []byte(key), Session: g.session(model)}
		if held := model.Keys()[key].Session; held != "" && r.IntN(3) > 0 {
			op.Session = held
		}
		if r.IntN(2) == 0 {
			op.HasValue, op.Value = true, []byte("released")
		}
		return g.cas(model, op)
	case p < 70:
		return Get(key)
	case p < 95:
		return g.cas(model, Delete(key))
	default:
		return DeletePrefix(key[:r.IntN(len(key)+1)])
	}
}

// value makes a value. Half of them are integers, to which later operations can add.
func (g *Generator) value() string {
	formats := []string{"%x", "%x", "%d", "%+021d\n"}
	return fmt.Sprintf(formats[g.Rand.IntN(len(formats))], int64(g.Rand.Uint64()))
}

// again makes some operations write the key's current value, with UnlessSame set.
func (g *Generator) again(model *Model, op *command.Op) *command.Op {
	have, exists := model.Keys()[string(op.Key)]
	if !exists || g.Rand.IntN(3) > 0 {
		return op
	}
	op.UnlessSame, op.Value, op.Flags, op.Ttl = true, []byte(have.Value), have.Flags, op.Ttl*int64(g.Rand.IntN(2))
	if op.Kind == command.Op_ACQUIRE && have.Session != "" {
		op.Session = have.Session
	}
	return op
}

// cas adds a condition now and then; mostly one that holds.
func (g *Generator) cas(model *Model, op *command.Op) *command.Op {
	switch p := g.Rand.IntN(10); {
	case p < 2:
		op.Cas = new(model.Keys()[string(op.Key)].Modify)
	case p < 3:
		op.Cas = new(uint64(g.Rand.IntN(int(model.Index) + 1)))
	}
	return op
}

func (g *Generator) compare(model *Model) *command.Compare {
	r, key := g.Rand, g.Key()
	if r.IntN(3) == 0 {
		return g.compareLock(model)
	}
	have := model.Keys()[key]
	c := &command.Compare{
		Key:      []byte(key),
		Target:   command.Compare_Target(1 + r.IntN(4)),
		Operator: command.Compare_Operator(1 + r.IntN(4)),
		Value:    []byte(have.Value),
		Number:   have.Modify,
		Exists:   r.IntN(2) == 0,
	}
	if r.IntN(2) == 0 {
		c.Number, c.Value = have.Create, []byte("8")
	}
	if c.Target == command.Compare_EXISTS {
		c.Operator = command.Compare_Operator(1 + r.IntN(2))
	}
	return c
}

// compareLock compares the holder of a key, or its last fencing token, which may have ended.
func (g *Generator) compareLock(model *Model) *command.Compare {
	key := g.lockKey(model)
	if g.Rand.IntN(3) > 0 {
		return Guard(key, model.Keys()[key].Lock)
	}
	return &command.Compare{
		Key:      []byte(key),
		Target:   command.Compare_SESSION,
		Operator: command.Compare_Operator(1 + g.Rand.IntN(2)),
		Value:    []byte(g.session(model)),
	}
}
