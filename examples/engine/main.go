// Engine stores its arguments as notes in an embedded store, prints all notes, and saves a backup.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/neogan74/konsul/server/persistence"
)

func main() {
	engine, err := persistence.NewEngine(persistence.Config{
		Enabled:    true,
		Type:       "badger",
		DataDir:    "./notes-data",
		SyncWrites: true,
	}, nil)
	if err != nil {
		log.Fatal(err)
	}
	err = errors.Join(run(engine, os.Args[1:]), engine.Close())
	if err != nil {
		log.Fatal(err)
	}
}

func run(engine persistence.Engine, notes []string) error {
	for _, note := range notes {
		if err := engine.Set("notes/"+note, []byte("open")); err != nil {
			return err
		}
	}
	keys, err := engine.List("notes/")
	if err != nil {
		return err
	}
	fmt.Println(keys)
	return engine.Backup("notes.snap")
}
