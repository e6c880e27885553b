package apicall

import "time"

// Hedge runs call, and runs it a second time if it has not returned after delay. It returns the
// first result, even an error, and lets the other call continue. So call must be harmless to
// repeat, be safe for concurrent use, and end by itself.
//
// It is for the renewal of a TTL. A timeout would abandon every renewal in a slow cluster. But a
// renewal can also hang where no probe finds the fault, such as behind a load balancer.
func Hedge[T any](delay time.Duration, call func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 2)
	run := func() {
		value, err := call()
		results <- result{value, err}
	}
	go run()
	second := time.AfterFunc(delay, run)
	defer second.Stop()
	first := <-results
	return first.value, first.err
}
