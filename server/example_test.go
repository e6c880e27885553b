package server_test

import (
	"context"
	"fmt"

	"github.com/neogan74/konsul/server"
	"github.com/neogan74/konsul/server/config"
)

// This example runs a node in memory on a free port. A durable node sets Persistence.DataDir
// instead.
func Example() {
	cfg := config.Default()
	cfg.Persistence.Enabled = false
	cfg.HTTP.Port = 0
	cfg.DNS.Addr = ""
	node, err := server.Start(server.Config{Options: cfg})
	if err != nil {
		panic(err)
	}
	defer node.Close()

	c := node.Client()
	// The client retries until the node has become the leader.
	ctx := context.Background()
	if _, err := c.Put(ctx, "color", []byte("blue")); err != nil {
		panic(err)
	}
	entry, err := c.Get(ctx, "color")
	if err != nil {
		panic(err)
	}
	fmt.Printf("%s\n", entry.Value)
	// Output: blue
}
