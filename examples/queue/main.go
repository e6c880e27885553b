// Queue is a worker. Several of them share the jobs, which are the keys below queue/jobs/.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/neogan74/konsul/client"
)

var (
	ttl  = flag.Duration("ttl", client.DefaultLockTTL, "how long a failed worker keeps its job")
	work = flag.Duration("work", 100*time.Millisecond, "how long a job takes")
)

func main() {
	flag.Parse()
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	cfg.AutoIdempotency = true // the client can then repeat a write if a node fails
	c, err := client.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	for {
		err := serve(context.Background(), c)
		fmt.Println("restarting:", err)
		time.Sleep(time.Second)
	}
}
