// Config follows the settings below app/db/ and prints them after each change. The settings of one
// transaction arrive together, so the program never sees a new host with the old port.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/neogan74/konsul/client"
)

func main() {
	c, err := client.NewFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	// The first state is the present one. The loop continues when a node fails, and after a
	// restore.
	for state, err := range c.WatchPrefix(context.Background(), "app/db/") {
		if err != nil {
			log.Fatal(err)
		}
		host := state.Entries["app/db/host"].Value
		port := state.Entries["app/db/port"].Value
		fmt.Printf("database: host %q, port %q\n", host, port)
	}
}
