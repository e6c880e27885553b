package apicall

import "time"

// maxHedgedCalls bounds the calls of one Hedge, so that they do not pile up at a slow cluster.
const maxHedgedCalls = 4

// Hedge runs call, which sends a request through c. After each delay without a result, it moves c
// to its next node and runs call again. It returns the first result, even an error, and lets the
// other calls continue. So call must be harmless to repeat, be safe for concurrent use, and end by
// itself.
//
// It is for the renewal of a TTL. A timeout would abandon every renewal in a slow cluster. But a
// renewal can also hang where no probe finds the fault, such as behind a load balancer.
func Hedge[T any](c *Caller, delay time.Duration, call func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	results := make(chan result, maxHedgedCalls)
	for calls := 1; ; calls++ {
		node := c.current.Load()
		go func() {
			value, err := call()
			results <- result{value, err}
		}()
		var nextCall <-chan time.Time // nil after the last call
		if calls < maxHedgedCalls {
			nextCall = time.After(delay)
		}
		select {
		case first := <-results:
			return first.value, first.err
		case <-nextCall:
			c.leave(node)
		}
	}
}
