package compare

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// measureWatchDelay sends watchedPuts puts, each after quietTime without any request.
const (
	watchedPuts = 31
	quietTime   = 130 * time.Millisecond
)

var smallPut = loadgen.Op{Kind: loadgen.Put, Value: make([]byte, defaultValueSize)}

// measureWatchDelay returns, for a watch on each member, the median time from the start of a put on
// the leader to its event. Each client has only one address, or etcd's would choose any member.
func measureWatchDelay(ctx context.Context, s system) (impact, error) {
	clients, err := connectEach(s, 1)
	if err != nil {
		return impact{}, err
	}
	defer closeAll(clients)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	// Each watch sends the time of its start, and then the time of each event.
	var watches []chan time.Time
	for _, c := range clients {
		times := make(chan time.Time)
		watches = append(watches, times)
		notify := func() {
			select {
			case times <- time.Now():
			case <-ctx.Done():
			}
		}
		watchers.Go(func() {
			err := c.WatchKey(ctx, smallPut.Key, sync.OnceFunc(notify), func(events int) {
				for range events {
					notify()
				}
			})
			fail(fmt.Errorf("a watch has ended: %w", err))
		})
	}
	if _, err := receiveFromEach(ctx, watches); err != nil {
		return impact{}, err
	}
	m, err := timeEvents(ctx, clients[0], watches)
	return m, cmp.Or(context.Cause(ctx), err)
}

// timeEvents sends the puts, each after all watches have received the previous one.
func timeEvents(ctx context.Context, writer Target, watches []chan time.Time) (m impact, err error) {
	delays := make([][]time.Duration, len(watches))
	for range watchedPuts {
		if err := sleep.For(ctx, quietTime); err != nil {
			return m, err
		}
		begin := time.Now()
		if err := callOnce(ctx, writer, smallPut); err != nil {
			return m, err
		}
		times, err := receiveFromEach(ctx, watches)
		if err != nil {
			return m, err
		}
		for i, received := range times {
			delays[i] = append(delays[i], received.Sub(begin))
		}
	}
	for _, list := range delays {
		m.waits = append(m.waits, waitTime{Duration: middle(list)})
	}
	return m, nil
}

func receiveFromEach(ctx context.Context, watches []chan time.Time) (times []time.Time, err error) {
	for _, watch := range watches {
		select {
		case t := <-watch:
			times = append(times, t)
		case <-ctx.Done():
			return nil, fmt.Errorf("waiting for a watch: %w", context.Cause(ctx))
		}
	}
	return times, nil
}
