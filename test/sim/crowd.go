package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	konsul "github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// crowdSize is far above the two calls that the Go client sends alone. It is also above the number
// of keys, so that batches often have one key twice.
const crowdSize = 10

// crowd is a group of clients that call one Go client at the same moment, so that their calls share
// requests. The history gets the results that the Go client returns.
type crowd struct {
	clients []*client
	// The next fields change only between two bursts.
	api           *konsul.Client
	statedName    string // of api
	automaticKeys bool   // api has AutoIdempotency
	author        string
	oneAuthor     bool // no write has another author
	keyed         bool // the writes have idempotency keys
	// batches counts the requests to /bulk that a node has served.
	batches atomic.Int64
	http.RoundTripper
}

// startCrowd starts a crowd that pauses for up to pause between its bursts.
func (r *run) startCrowd(pause time.Duration, step func(*client)) {
	g := &crowd{RoundTripper: r.http.Transport}
	for range crowdSize {
		c := r.newClient()
		c.crowd = g
		g.clients = append(g.clients, c)
	}
	r.crowds = append(r.crowds, g)
	guide := r.newClient()
	r.wg.Go(func() {
		for sleep.For(r.ctx, upTo(guide.rand, pause)) == nil {
			g.burst(guide, step)
		}
	})
}

// burst lets all clients take one step. guide makes the choices that they have in common.
func (g *crowd) burst(guide *client, step func(*client)) {
	isAwaited := guide.run.serving.Load() != nil
	if g.api == nil || isAwaited || guide.rand.IntN(2) == 0 {
		g.connect(guide)
	}
	g.author = pick(guide.rand, authors[0], changingAuthor)
	g.keyed = guide.rand.IntN(4) == 0
	var wg sync.WaitGroup
	if g.author == changingAuthor && guide.run.world.RequiresTokens() {
		wg.Go(guide.changeAuthor)
	}
	for _, c := range g.clients {
		wg.Go(func() { step(c) })
	}
	wg.Wait()
}

// connect replaces the Go client, which would otherwise stay with the first node that works.
func (g *crowd) connect(guide *client) {
	first, _ := guide.nextNode().Addrs()
	second, _ := guide.anyNode().Addrs()
	g.statedName = pick(guide.rand, statedNames...)
	g.automaticKeys = guide.rand.IntN(2) == 0
	api, err := konsul.New(konsul.Config{
		AutoIdempotency: g.automaticKeys,
		Author:          g.statedName,
		Addresses:       []string{first, second},
		HTTPClient:      &http.Client{Transport: g},
		RetryTimeout:    pick(guide.rand, -1, 300*time.Millisecond),
	})
	if err != nil {
		panic(err) // the addresses are valid
	}
	g.api = api
}

// RoundTrip implements http.RoundTripper. It loses the responses to some batches, because the
// faults seldom hit one that is applied.
func (g *crowd) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := g.RoundTripper.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusOK || req.URL.Path != "/bulk" {
		return resp, err
	}
	served := g.batches.Add(1)
	if served%4 == 0 {
		resp.Body.Close()
		return nil, errors.New("the response was lost")
	}
	return resp, nil
}

// crowdsHaveBatched returns an error if the run has not yet tested a batch of each crowd.
func (r *run) crowdsHaveBatched() error {
	for i, g := range r.crowds {
		if g.batches.Load() == 0 {
			return fmt.Errorf("no node has served a batch of crowd %d", i)
		}
	}
	return nil
}

func (c *client) getInCrowd() {
	r := &read{key: pick(c.rand, someKeys...)}
	if c.rand.IntN(4) == 0 {
		r.stale, r.maxStale = true, 500*time.Millisecond
	}
	// Some gets begin while a batch is on its way, which they must not join.
	_ = sleep.For(c.run.ctx, pick(c.rand, 0, 0, upTo(c.rand, 20*time.Millisecond)))
	c.read(c.anyNode(), r)
}

func (c *client) writeInCrowd() {
	key := pick(c.rand, someKeys...)
	cas := pick(c.rand, nil, nil, nil, new(c.modified[key]))
	var ch change
	switch c.rand.IntN(7) {
	case 0:
		ch = single(c.addition())
	case 1:
		ch = single(&command.Op{Kind: command.Op_DELETE, Key: []byte(key), Cas: cas})
	case 2:
		ch = transaction(c.setEither(key))
	default:
		ch = c.put(key, cas, c.ttl())
	}
	ch = ch.withMessage(c.message())
	var written entry
	_ = json.Unmarshal(c.write(c.anyNode(), ch, c.crowd.keyed).body, &written) // an error leaves 0
	c.modified[key] = written.ModifyIndex
}

// setEither returns a transaction that sets key if that has changed, and otherwise any key.
func (c *client) setEither(key string) *command.Txn {
	return &command.Txn{
		Compare: []*command.Compare{
			{
				Key:      []byte(key),
				Target:   command.Compare_MODIFY_INDEX,
				Operator: command.Compare_GREATER,
				Number:   c.modified[key],
			},
		},
		Then: []*command.Op{{Kind: command.Op_SET, Key: []byte(key), Value: c.value()}},
		Else: []*command.Op{{Kind: command.Op_SET, Key: []byte(pick(c.rand, someKeys...)), Value: c.value()}},
	}
}

// goCall calls a method of the Go client with an option, and returns its result as the API has it.
type goCall func(context.Context, *konsul.Client, konsul.Option) (any, error)

// callGo is run.send through the Go client of the crowd.
func (c *client) callGo(req request, do goCall) *call {
	ctx, cancel := context.WithTimeout(c.run.ctx, cmp.Or(req.timeout, defaultTimeout))
	defer cancel()
	got := &call{request: req, node: goClient, sent: c.run.now(), automaticKey: c.crowd.automaticKeys}
	defer c.run.finish(got)
	var meta konsul.Meta
	result, err := do(ctx, c.crowd.api.WithToken(cmp.Or(req.secret, ManagementSecret)), konsul.WithMeta(&meta))
	got.err = err
	got.index, got.stalenessMS = meta.Index, meta.Staleness.Milliseconds()
	if err == nil {
		got.status = http.StatusOK
		got.body, _ = json.Marshal(result)
	}
	if failed, ok := errors.AsType[*konsul.Error](err); ok {
		got.status = failed.Status
		got.failure.Code, got.failure.Text = failed.Code, failed.Message
	}
	return got
}

func goGet(r *read) goCall {
	return func(ctx context.Context, api *konsul.Client, meta konsul.Option) (any, error) {
		options := []konsul.ReadOption{meta}
		if r.stale {
			options = append(options, konsul.MaxStale(r.maxStale))
		}
		e, err := api.Get(ctx, r.key, options...)
		return entryFromClient(e), err
	}
}

// goTxn sends a transaction from setEither.
func goTxn(txn *command.Txn, idempotencyKey string) goCall {
	set := func(ops []*command.Op) konsul.Op { return konsul.OpSet(string(ops[0].Key), ops[0].Value) }
	changed := konsul.CompareModifyIndex(string(txn.Compare[0].Key), ">", txn.Compare[0].Number)
	return func(ctx context.Context, api *konsul.Client, meta konsul.Option) (any, error) {
		either := api.Txn().If(changed).Then(set(txn.Then)).Else(set(txn.Else))
		return either.Commit(ctx, meta, konsul.Message(txn.Message), konsul.IdempotencyKey(idempotencyKey))
	}
}

func goWrite(txn *command.Txn, idempotencyKey string) goCall {
	if len(txn.Compare) > 0 {
		return goTxn(txn, idempotencyKey)
	}
	op := txn.Then[0]
	return func(ctx context.Context, api *konsul.Client, meta konsul.Option) (any, error) {
		options := []konsul.WriteOption{meta, konsul.Message(txn.Message), konsul.IdempotencyKey(idempotencyKey)}
		if op.Cas != nil {
			options = append(options, konsul.CAS(*op.Cas))
		}
		if op.Ttl != 0 {
			options = append(options, konsul.TTL(time.Duration(op.Ttl)))
		}
		switch op.Kind {
		case command.Op_ADD:
			sum, err := api.Add(ctx, string(op.Key), op.Delta, options...)
			return entry{Value: fmt.Sprint(sum)}, err
		case command.Op_DELETE:
			deleted, err := api.Delete(ctx, string(op.Key), options...)
			return entry{Deleted: deleted}, err
		}
		put, err := api.Put(ctx, string(op.Key), op.Value, append(options, konsul.Flags(op.Flags))...)
		return entry{CreateIndex: put.CreateIndex, ModifyIndex: put.ModifyIndex, LockIndex: put.LockIndex}, err
	}
}

// goResult returns the part of a write's result that the Go client passes on.
func goResult(op *command.Op, result entry) entry {
	if op.Kind == command.Op_ADD {
		return entry{Value: result.Value}
	}
	result.Session = ""
	return result
}
