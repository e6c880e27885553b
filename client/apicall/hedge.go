package apicall

import (
	"errors"
	"time"
)

// maxHedgedCalls bounds the calls of one Hedge, so that they do not pile up at a slow cluster.
const maxHedgedCalls = 4

// Hedge runs call with c, and again after each delay without a result, with a Caller that begins at
// another node. If such a call wins, c moves to its node. Hedge returns the first result, even an
// error, and lets the other calls continue. Only ErrNotApplied waits for their results. So call
// must be harmless to repeat, be safe for concurrent use, and end by itself.
//
// It is for the renewal of a TTL. A timeout would abandon every renewal in a slow cluster. But a
// renewal can also hang where no probe finds the fault, such as behind a load balancer.
func Hedge[T any](c *Caller, delay time.Duration, call func(*Caller) (T, error)) (T, error) {
	type result struct {
		via   *Caller
		value T
		err   error
	}
	results := make(chan result, maxHedgedCalls)
	run := func(via *Caller) {
		value, err := call(via)
		results <- result{via, value, err}
	}
	ticker := time.NewTicker(delay)
	defer ticker.Stop()
	firstNode := c.current.Load()
	node := firstNode
	go run(c)
	for begun, ended := 1, 0; ; {
		select {
		case r := <-results:
			ended++
			if errors.Is(r.err, ErrNotApplied) && ended < begun {
				continue
			}
			if r.err == nil {
				c.current.CompareAndSwap(firstNode, r.via.current.Load())
			}
			return r.value, r.err
		case <-ticker.C:
			if begun == maxHedgedCalls {
				continue
			}
			node = c.endpoints.after(node)
			if current := c.current.Load(); begun == 1 && current != firstNode {
				node = current // a probe or another call has found a better node
			}
			begun++
			go run(c.startingAt(node))
		}
	}
}
