package sim

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// There are few keys, so that requests often conflict.
var (
	someKeys     = []string{"a/1", "a/2", "a/3", "a/4", "b/1", "b/2", "b/3", "locks/1"}
	somePrefixes = []string{"a/", "b/", "locks/", ""}
)

// client sends one request at a time, each to a random node.
type client struct {
	run  *run
	rand *rand.Rand
	// name and count make values unique.
	name  string
	count int
	// indexes has indexes from earlier responses, and modified the modify index that each key had
	// in the last read.
	indexes  []uint64
	modified map[string]uint64
	session  string
	// guards has a comparison for each fencing token that the client has read, the newest last.
	guards []*command.Compare
	// crowd is nil for a client that sends only single HTTP requests.
	crowd *crowd
	// tenant is nil for a client that writes as an operator.
	tenant *tenant
	// author is the name with which the client has signed its last write.
	author string
}

func (r *run) newClient() *client {
	rnd := r.newRand()
	return &client{
		run:      r,
		rand:     rnd,
		name:     fmt.Sprintf("%06x", rnd.IntN(1<<24)),
		indexes:  []uint64{0},
		modified: map[string]uint64{},
	}
}

// startClients starts the workload, which lasts until the end of the run.
func (r *run) startClients() {
	// A client pauses for up to this time, so a short run has as many requests as a long one.
	pause := r.Duration / pick[time.Duration](r.rand, 30, 120, 120, 300, 300, 800)
	for _, step := range []func(*client){
		(*client).writeKeys, (*client).writeKeys,
		(*client).readKeys, (*client).readKeys, (*client).readKeys,
		(*client).useLocks, (*client).useLocks, (*client).useServices, (*client).useTokens,
		(*client).useCounters, (*client).useGuards, (*client).usePast, (*client).useSignIns,
		new(agent).step, new(agent).step,
		(*client).useRewrites, (*client).useRewrites,
	} {
		r.startClient(pause, step)
	}
	r.startClient(time.Second, func(c *client) { c.useLock(configLock) })
	if r.rand.IntN(3) == 0 {
		r.startClient(r.Duration/3, (*client).useLargePrefix)
	}
	for _, prefix := range []string{"", "", "a/", "locks/"} {
		w := &watcher{client: r.newClient(), prefix: prefix}
		r.watchers = append(r.watchers, w)
		r.wg.Go(w.watch)
	}
	if r.world.RequiresTokens() {
		r.startTenants(pause)
	}
	r.startQuietAndBusyClients()
	r.startBlobClients()
	r.startLargeChanges()
	r.startFollowers()
	r.startCrowd(4*pause, (*client).writeInCrowd)
	r.startCrowd(4*pause, (*client).getInCrowd)
	r.startCrowd(8*pause, (*client).undoInCrowd)
}

// startClient starts a client that repeats a step, each time after a pause of up to pause.
func (r *run) startClient(pause time.Duration, step func(*client)) {
	c := r.newClient()
	r.wg.Go(func() {
		for sleep.For(r.ctx, upTo(c.rand, pause)) == nil {
			step(c)
		}
	})
}

func (c *client) anyNode() *member { return c.run.anyMember(c.rand) }

// unique returns a text that no other request has.
func (c *client) unique() string {
	c.count++
	return fmt.Sprint(c.name, "-", c.count)
}

// value returns a unique value. Some are large, because the log handles large entries differently,
// and the engine stores records above 4 KiB as blobs and retains none above 8 KiB. Others are just
// large enough for the history to omit them from noise.
func (c *client) value() []byte {
	switch c.rand.IntN(15) {
	case 0:
		return []byte(c.unique() + strings.Repeat(".", c.rand.IntN(16<<10)))
	case 1, 2, 3:
		return []byte(c.unique() + strings.Repeat(".", 512))
	}
	return []byte(c.unique())
}

// ttl returns a TTL for one write in five, and 0 for the others.
func (c *client) ttl() time.Duration {
	if c.rand.IntN(5) > 0 || c.run.noTTLs.Load() {
		return 0
	}
	return pick(c.rand, 100*time.Millisecond, time.Second, 4*time.Second)
}

// timeout returns a short timeout for one request in ten, so that some requests are cancelled.
func (c *client) timeout() time.Duration {
	if c.rand.IntN(10) == 0 {
		return upTo(c.rand, pick(c.rand, 20*time.Millisecond, time.Second))
	}
	return 0
}

// write sends a change, and returns its last attempt. With retry it has an idempotency key, and is
// repeated through other nodes until it has a result, and sometimes also after that. In a crowd,
// half of these repetitions are single HTTP requests.
func (c *client) write(m *member, ch change, retry bool) *call {
	if retry {
		ch.request.idempotencyKey = c.unique()
	}
	w := &write{identity: c.sign(&ch), session: sessionOf(ch.command)}
	w.author = c.author
	w.txn, _ = ch.command.(*command.Txn)
	defer c.run.history.addWrite(w)
	for {
		ch.request.timeout = c.timeout()
		var attempt *call
		switch {
		case c.tenant != nil:
			attempt = c.tenant.send(c, m, ch.request)
		case c.crowd != nil && (len(w.attempts) == 0 || c.rand.IntN(2) == 0):
			attempt = c.callGo(ch.request, goWrite(w.txn, ch.request.idempotencyKey))
		default:
			attempt = c.run.send(m, ch.request)
		}
		w.attempts = append(w.attempts, attempt)
		isSettled := attempt.index != 0 && c.rand.IntN(4) > 0
		if !retry || isSettled || len(w.attempts) == 6 {
			return attempt
		}
		if sleep.For(c.run.ctx, upTo(c.rand, 300*time.Millisecond)) != nil {
			return attempt
		}
		m = c.anyNode()
	}
}

// read sends a read, and keeps the indexes in its response for later requests.
func (c *client) read(m *member, r *read) *call {
	req := r.request()
	req.timeout = c.timeout()
	if c.crowd != nil {
		r.call = c.callGo(req, goGet(r))
	} else {
		r.call = c.run.send(m, req)
	}
	c.run.history.addRead(r)
	if r.index != 0 {
		c.indexes = append(c.indexes, r.index)
	}
	var e entry
	if !r.list && json.Unmarshal(r.body, &e) == nil {
		c.modified[r.key] = e.ModifyIndex
	}
	return r.call
}

func (c *client) writeKeys() {
	key := pick(c.rand, someKeys...)
	var cas *uint64
	if c.rand.IntN(4) == 0 {
		c.read(c.anyNode(), &read{key: key})
		cas = new(c.modified[key])
	}
	var ch change
	switch n := c.rand.IntN(200); {
	case n < 100:
		ch = c.put(key, cas, c.ttl())
	case n < 120:
		ch = single(&command.Op{Kind: command.Op_DELETE, Key: []byte(key), Cas: cas})
	case n < 128:
		ch = deletePrefix(pick(c.rand, somePrefixes[:3]...))
	case n < 199:
		ch = transaction(c.randomTxn())
	default:
		c.write(c.anyNode(), transaction(c.manyKeys("a/")), false)
		ch = deletePrefix("a/")
	}
	c.write(c.anyNode(), ch.withMessage(c.message()), c.rand.IntN(3) == 0)
}

func (c *client) put(key string, cas *uint64, ttl time.Duration) change {
	return single(&command.Op{
		Kind:  command.Op_SET,
		Key:   []byte(key),
		Value: c.value(),
		Flags: c.rand.Uint64N(3),
		Cas:   cas,
		Ttl:   int64(ttl),
	})
}

func (c *client) randomTxn() *command.Txn {
	key := pick(c.rand, someKeys...)
	compare := &command.Compare{
		Key:      []byte(key),
		Target:   command.Compare_EXISTS,
		Operator: command.Compare_EQUAL,
		Exists:   true,
	}
	if c.rand.IntN(2) == 0 {
		compare = &command.Compare{
			Key:      []byte(key),
			Target:   command.Compare_MODIFY_INDEX,
			Operator: command.Compare_GREATER,
			Number:   c.modified[key],
		}
	}
	return &command.Txn{
		Compare: []*command.Compare{compare}, Then: c.randomOps(), Else: c.randomOps(), Message: c.message(),
	}
}

// message returns a message for one write in four, and "" for the others. Messages repeat, because
// entries with the same time and message can share an annotation.
func (c *client) message() string {
	if c.rand.IntN(4) > 0 {
		return ""
	}
	return pick(c.rand, "deploy", "repair 🧑\u200d💻")
}

// randomOps returns the operations of a branch. One of them writes a unique value.
func (c *client) randomOps() []*command.Op {
	anyKey := func() []byte { return []byte(pick(c.rand, someKeys...)) }
	ops := []*command.Op{{Kind: command.Op_SET, Key: anyKey(), Value: c.value(), Ttl: int64(c.ttl())}}
	for range c.rand.IntN(4) {
		op := &command.Op{Kind: pick(c.rand, command.Op_GET, command.Op_GET, command.Op_DELETE), Key: anyKey()}
		if c.rand.IntN(12) == 0 {
			op = &command.Op{Kind: command.Op_DELETE_PREFIX, Key: []byte(pick(c.rand, "a/", "b/"))}
		}
		ops = append(ops, op)
	}
	return shuffled(c.rand, ops)
}

// largePrefix is so many keys that the engine deletes their prefix with a range tombstone.
const largePrefix = 300

// manyKeys sets largePrefix keys below a prefix.
func (c *client) manyKeys(prefix string) *command.Txn {
	txn := new(command.Txn)
	for i := range largePrefix {
		txn.Then = append(txn.Then, &command.Op{
			Kind:  command.Op_SET,
			Key:   fmt.Append(nil, prefix, "many/", i),
			Value: []byte(c.unique()),
		})
	}
	return txn
}

func (c *client) readKeys() {
	r := &read{key: pick(c.rand, someKeys...)}
	if c.rand.IntN(3) == 0 {
		r = &read{key: pick(c.rand, somePrefixes...), list: true}
	}
	recent := c.indexes[max(0, len(c.indexes)-pick(c.rand, 1, 10, 100)):]
	switch c.rand.IntN(9) {
	case 0:
		r.stale = true
	case 1, 2:
		r.stale, r.maxStale = true, pick(c.rand, 100*time.Millisecond, 500*time.Millisecond, 2*time.Second)
	case 3:
		r.at = pick(c.rand, recent...)
	case 4:
		r.after = pick(c.rand, recent...)
	case 5:
		r.atTime = time.Now().Add(-upTo(c.rand, 10*time.Second))
	}
	r.changes = r.list && r.after == 0 && c.rand.IntN(4) == 0
	c.read(c.anyNode(), r)
}

func (c *client) useLocks() { c.useLock(pick(c.rand, "locks/1", "locks/2")) }

// useLock takes one step in the life of a session. Some sessions are left to expire.
func (c *client) useLock(name string) {
	if c.run.noTTLs.Load() {
		return
	}
	if c.session == "" {
		c.createSession()
		return
	}
	key, retry := []byte(name), c.rand.IntN(4) == 0
	var ch change
	switch n := c.rand.IntN(20); {
	case n < 7:
		ch = single(&command.Op{Kind: command.Op_ACQUIRE, Key: key, Value: c.value(), Session: c.session})
		if !retry && c.rand.IntN(2) == 0 {
			ch.request.target += "&wait=1s"
		}
	case n < 10:
		ch = single(&command.Op{
			Kind:     command.Op_RELEASE,
			Key:      key,
			Value:    []byte(c.unique()),
			HasValue: true,
			Session:  c.session,
		})
	case n < 11:
		c.endLockDelay(name)
		return
	case n < 12: // by the holder or another client
		ch = single(&command.Op{Kind: command.Op_DELETE, Key: key})
	case n < 13:
		ch = transaction(&command.Txn{Then: []*command.Op{fsmtest.DeletePrefix(name)}})
	case n < 18:
		ch = renewSession(c.session)
	case n < 19:
		ch = destroySession(c.session)
	default:
		c.session = ""
		return
	}
	got := c.write(c.anyNode(), ch.withMessage(c.message()), retry)
	if got.failure.Code == "session_not_found" {
		c.session = ""
	}
}

// endLockDelay ends the lock delay of a key, or those of all locks. Tenants try it, too.
func (c *client) endLockDelay(key string) {
	end, query := &command.LockDelayEnd{Key: []byte(key)}, "key="+key
	if c.rand.IntN(2) == 0 {
		end, query = &command.LockDelayEnd{Key: []byte("locks/"), Prefix: true}, "prefix=locks/"
	}
	got := c.write(c.anyNode(), change{end, request{method: http.MethodDelete, target: "/lock-delays?" + query}}, false)
	if c.tenant != nil && got.status == http.StatusOK {
		c.run.t.Errorf("seed %d: a tenant has ended a lock delay\n\t%v", c.run.Seed, got)
	}
}

// useGuards writes with the fencing token that a lock shows now, or with an earlier one. So it acts
// for holders, and for former holders that have not noticed their loss.
func (c *client) useGuards() {
	key := pick(c.rand, "locks/1", "locks/2")
	var lock entry
	_ = json.Unmarshal(c.read(c.anyNode(), &read{key: key}).body, &lock) // an error leaves no token
	if lock.LockIndex == 0 {
		return
	}
	c.guards = append(c.guards, fsmtest.Guard(key, lock.LockIndex))
	recent := c.guards[max(0, len(c.guards)-pick(c.rand, 1, 1, 20)):]
	txn := &command.Txn{
		Compare: []*command.Compare{pick(c.rand, recent...)},
		Then:    []*command.Op{fsmtest.Set("b/guarded", c.unique())},
	}
	c.write(c.anyNode(), transaction(txn), c.rand.IntN(3) == 0)
}

// addition adds a random amount, so that the checker can tell the requests apart. Some additions
// overflow, and some find a value that is not an integer.
func (c *client) addition() *command.Op {
	key := pick(c.rand, "a/count", "a/count", "b/count", "b/count", "b/1")
	limit := pick[int64](c.rand, 1<<40, math.MaxInt64)
	op := fsmtest.Add(key, c.rand.Int64N(limit)-limit/4)
	op.Ttl = int64(c.ttl())
	return op
}

// useCounters adds to a key, alone or twice in a transaction.
func (c *client) useCounters() {
	ch := single(c.addition())
	if c.rand.IntN(2) == 0 {
		ch = transaction(&command.Txn{Then: []*command.Op{c.addition(), fsmtest.Get("a/count"), c.addition()}})
	}
	c.write(c.anyNode(), ch.withMessage(c.message()), c.rand.IntN(2) == 0)
}

func (c *client) createSession() {
	ttl, delay := pick(c.rand, time.Second, 4*time.Second), pick(c.rand, 0, 500*time.Millisecond, 2*time.Second)
	if c.tenant != nil && c.rand.IntN(3) > 0 {
		ttl = 0 // an expiry would hide a revocation without effect
	}
	create := &command.SessionCreate{Name: c.unique(), Ttl: int64(ttl), LockDelay: int64(delay)}
	spec := wire.SessionSpec{Name: create.Name, TTL: wire.Duration(ttl), LockDelay: new(wire.Duration(delay))}
	if c.rand.IntN(2) == 0 {
		create.Behavior, spec.Behavior = command.SessionCreate_DELETE, new(wire.DeleteKeys)
	}
	attempt := c.write(c.anyNode(), change{create, post("/sessions", spec)}, c.rand.IntN(2) == 0)
	var created wire.SessionCreated
	_ = json.Unmarshal(attempt.body, &created) // an error leaves the id empty
	c.session = created.ID
	if created.ID != "" {
		add(&c.run.history, &c.run.history.sessions, ownedSession{created.ID, c.author})
	}
}
