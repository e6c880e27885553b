package harness

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/neogan74/konsul/client"
)

// groupSize is the number of concurrent puts in a group. The Go client sends two alone, and the
// others in a batch. One turn in groupSize is a group, so groups have about half of all writes.
const groupSize = 8

// StartBatchingWriters is StartWriters, but about half of the writes are concurrent calls of shared
// Go clients. Run then also waits until two of them have shared a log entry.
func (c *Cluster) StartBatchingWriters(prefix string, n, size int) *Load {
	shared := map[*Node]*client.Client{}
	for _, node := range c.Nodes {
		// Without retries, the ledger sees every error and knows its node.
		api, err := client.New(client.Config{
			Addresses: []string{node.Addr}, Token: node.Token, HTTPClient: node.http, Timeout: -1, RetryTimeout: -1,
		})
		if err != nil {
			c.t.Fatal(err)
		}
		shared[node] = api
	}
	return c.startWriters(prefix, n, size, shared)
}

// writeGroup writes groupSize keys below key at once, through the Go client of the node.
func (l *Load) writeGroup(node *Node, key string, size int) error {
	var indexes sync.Map
	put := func(ctx context.Context, key string, value []byte) (uint64, error) {
		result, err := l.goClients[node].Put(ctx, key, value)
		_, seen := indexes.LoadOrStore(result.ModifyIndex, true)
		if seen && err == nil {
			l.sharedWrites.Add(1)
		}
		if e, ok := errors.AsType[*client.Error](err); ok && e.Status != 0 {
			err = &APIError{Method: "Put", Target: key, Status: e.Status, Code: e.Code, Text: e.Message}
		}
		return result.ModifyIndex, err
	}
	errs := make([]error, groupSize)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = l.writeWith(put, node, fmt.Sprint(key, "/", i), Text(size)) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
