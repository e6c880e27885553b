// Embedded runs a member of a Konsul cluster in its own process. Start it three times: each process
// writes a key through its own node, and sees the keys of the others.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/neogan74/konsul/server"
	"github.com/neogan74/konsul/server/config"
)

func main() {
	options := config.Default()
	flag.StringVar(&options.Node.Name, "name", "a", "name of this member")
	flag.IntVar(&options.HTTP.Port, "port", 8511, "port of the API")
	flag.StringVar(&options.Raft.BindAddr, "raft", "127.0.0.1:7011", "address for the other members")
	join := flag.String("join", "127.0.0.1:8511,127.0.0.1:8512,127.0.0.1:8513", "APIs of all members")
	flag.Parse()
	options.Raft.Join = strings.Split(*join, ",")
	options.Raft.BootstrapExpect = len(options.Raft.Join)
	options.Persistence.DataDir = "data/" + options.Node.Name
	options.DNS.Addr = "" // off

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, options); ctx.Err() == nil {
		log.Fatal(err)
	}
}

// run returns when ctx ends or a call fails.
func run(ctx context.Context, options config.Config) error {
	node, err := server.Start(server.Config{Options: options})
	if err != nil {
		return err
	}
	defer node.Close()
	if err := node.WaitReady(ctx); err != nil {
		return err
	}
	if err := node.Engine().Set("greetings/"+options.Node.Name, []byte("hello")); err != nil {
		return err
	}
	for state, err := range node.Client().WatchPrefix(ctx, "greetings/") {
		if err != nil {
			return err
		}
		fmt.Println("greetings:", len(state.Entries))
	}
	return nil
}
