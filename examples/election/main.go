// Election runs as several processes. One of them leads, and counts its steps in a key. When it
// stops or hangs, another one takes over, and Konsul refuses the writes of the former leader.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/neogan74/konsul/client"
)

var ttl = flag.Duration("ttl", client.DefaultLockTTL, "how long a failed leader keeps the lock")

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C does not wait for an unreachable cluster
	c, err := client.NewFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	for ctx.Err() == nil {
		err := lead(ctx, c)
		fmt.Println("not leading:", err)
		time.Sleep(time.Second)
	}
}

// lead waits for the lock, and works until it loses the lock or a step fails.
func lead(ctx context.Context, c *client.Client) error {
	// The guard protects all work, so the next leader need not wait: -1 turns the lock delay off.
	lock, err := c.Lock(ctx, "jobs/leader", client.LockOptions{TTL: *ttl, LockDelay: -1})
	if err != nil {
		return err
	}
	defer lock.Unlock(context.WithoutCancel(ctx))
	for {
		// The process can pause here and lose the lock. So the write itself checks the lock.
		result, err := c.Txn().If(lock.Guard()).Then(client.OpAdd("jobs/steps", 1)).Commit(ctx)
		if err != nil {
			return err
		}
		if !result.Succeeded {
			return fmt.Errorf("write refused: %w", lock.Err())
		}
		fmt.Printf("leading with token %d, wrote at index %d\n", lock.Index, result.Index)
		time.Sleep(500 * time.Millisecond)
	}
}
