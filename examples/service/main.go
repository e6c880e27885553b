// Service serves HTTP on a free port and registers as an instance of the service "hello". It prints
// the healthy instances whenever they change, so several processes find each other.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/neogan74/konsul/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C does not wait for an unreachable cluster
	c, err := client.NewFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })
	go func() { log.Fatal(http.Serve(listener, nil)) }()

	// KeepAlive sends heartbeats. If the process dies, the instance expires after its TTL.
	addr := listener.Addr().(*net.TCPAddr)
	registration, err := c.KeepAlive(ctx, client.Service{
		Name: "hello", Address: addr.IP.String(), Port: addr.Port, TTL: 10 * time.Second,
	}, client.KeepAliveOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer registration.Close(context.WithoutCancel(ctx))

	for instances, err := range c.WatchService(ctx, "hello", client.Healthy()) {
		if err != nil {
			log.Print(err)
			return
		}
		fmt.Println("instances:", len(instances))
		for _, instance := range instances {
			fmt.Printf("  http://%s:%d\n", instance.Address, instance.Port)
		}
	}
}
