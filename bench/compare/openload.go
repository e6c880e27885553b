package compare

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/bench/loadgen"
)

const (
	// openClients is the number of clients of an open load.
	openClients = 384
	// getRate is the number of gets a second beside the puts.
	getRate = 200
	// valueOffsets is the number of different values. They hardly overlap, so they do not compress.
	valueOffsets = 16 << 20
)

// openCall is one call of an open load.
type openCall struct {
	// at is the time from the start of the load at which the call is due.
	at time.Duration
	// member counts from the leader, which is 0.
	member int
	op     loadgen.Op

	// late and took are the times from at to the start and to the end of the call.
	late, took time.Duration
	err        error
}

// schedule returns the calls of a Poisson process that lasts for d, each to a random member and
// key. The same seed gives the same calls. The values are parts of pool.
func (c *config) schedule(seed uint64, putRate int, d time.Duration, pool []byte) (calls []openCall) {
	random := rand.New(rand.NewPCG(seed, uint64(putRate)))
	rate := putRate + getRate
	pause := func() time.Duration { return time.Duration(random.ExpFloat64() * float64(time.Second) / float64(rate)) }
	for at := pause(); at < d; at += pause() {
		op := loadgen.Op{Kind: loadgen.Get, Key: random.Uint64N(c.keys)}
		if random.IntN(rate) < putRate {
			offset := random.IntN(len(pool) - c.valueSize)
			op.Kind = loadgen.Put
			op.Value = pool[offset : offset+c.valueSize]
		}
		calls = append(calls, openCall{at: at, member: random.IntN(c.size()), op: op})
	}
	return calls
}

// openLoad has the clients of each member, the leader's first. A client knows only its member.
type openLoad [][]Target

// connect adds the clients. Each reads a key, so that it has its connection before a measurement.
// The caller closes the load, also after an error.
func (l openLoad) connect(ctx context.Context, s system) error {
	for i := range openClients {
		member := i % len(l)
		client, err := s.connect(s.members(member)[:1], clientOptions{})
		if err != nil {
			return err
		}
		l[member] = append(l[member], client)
	}
	var readers errgroup.Group
	readers.SetLimit(64)
	for _, clients := range l {
		for _, client := range clients {
			readers.Go(func() error { return callOnce(ctx, client, loadgen.Op{Kind: loadgen.Get}) })
		}
	}
	if err := readers.Wait(); err != nil {
		return fmt.Errorf("connecting the clients: %w", err)
	}
	return nil
}

func (l openLoad) close() {
	for _, clients := range l {
		closeAll(clients)
	}
}

// send starts each call when it is due, whether or not earlier ones have ended, and records the
// outcomes in calls. The clients of a member take turns, so that none has two calls to combine.
func (l openLoad) send(ctx context.Context, calls []openCall, sleepUntil func(time.Time)) error {
	var running sync.WaitGroup
	defer running.Wait()
	turns := make([]int, len(l))
	begin := time.Now()
	for i := range calls {
		call := &calls[i]
		clients := l[call.member]
		client := clients[turns[call.member]%len(clients)]
		turns[call.member]++
		due := begin.Add(call.at)
		sleepUntil(due)
		if err := ctx.Err(); err != nil {
			return err
		}
		running.Go(func() {
			call.late = time.Since(due)
			call.err = callOnce(ctx, client, call.op)
			call.took = time.Since(due)
		})
	}
	return nil
}
