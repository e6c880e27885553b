// Reference uses each type, function and error text of the embedded store that programs rely on.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/server/persistence"
)

type transaction interface {
	Set(key string, value []byte) error
	Delete(key string) error
	Commit() error
	Rollback() error
}

type engine interface {
	Get(key string) ([]byte, error)
	Set(key string, value []byte) error
	Delete(key string) error
	List(prefix string) ([]string, error)
	GetService(name string) ([]byte, error)
	SetService(name string, data []byte, ttl time.Duration) error
	DeleteService(name string) error
	ListServices() ([]string, error)
	BatchSet(items map[string][]byte) error
	BatchDelete(keys []string) error
	Close() error
	Backup(path string) error
	Restore(path string) error
	BeginTx() (persistence.Transaction, error)
}

// The interfaces have exactly these methods, so programs can also implement them.
var (
	_ engine                  = persistence.Engine(nil)
	_ persistence.Engine      = engine(nil)
	_ transaction             = persistence.Transaction(nil)
	_ persistence.Transaction = transaction(nil)

	_ func(string, bool, hclog.Logger) (*persistence.BadgerEngine, error) = persistence.NewBadgerEngine
	_ func() *persistence.MemoryEngine                                    = persistence.NewMemoryEngine
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func printError(_ any, err error) { fmt.Println(err) }

func main() {
	check(os.Chdir(os.Args[1]))
	cfg := persistence.Config{
		Enabled:    true,
		Type:       "badger",
		DataDir:    "./data",
		BackupDir:  "./backups",
		SyncWrites: true,
		WALEnabled: true,
	}
	e := must(persistence.NewEngine(cfg, hclog.NewNullLogger()))
	printError(persistence.NewBadgerEngine("./data", true, nil))
	printError(e.Get("a"))
	printError(e.GetService("web"))
	check(e.SetService("web", []byte("{}"), 100*time.Millisecond))
	for len(must(e.ListServices())) > 0 {
		time.Sleep(10 * time.Millisecond)
	}
	printError(e.GetService("web"))

	check(e.BatchSet(map[string][]byte{"a": []byte("1"), "b": []byte("2")}))
	tx := must(e.BeginTx())
	defer tx.Rollback()
	check(tx.Set("c", []byte("3")))
	check(tx.Delete("b"))
	check(tx.Commit())
	check(e.Backup("./backups/today.db"))
	check(e.BatchDelete([]string{"a", "c"}))
	check(e.Restore("./backups/today.db"))

	exported := must(json.Marshal(must(e.(*persistence.BadgerEngine).ExportData())))
	fmt.Println(string(exported))
	var data map[string]interface{}
	check(json.Unmarshal(exported, &data))
	memory := persistence.NewMemoryEngine()
	defer memory.Close()
	check(memory.ImportData(data))
	fmt.Println(must(memory.List("")))

	check(e.Close())
	check(os.RemoveAll("data/raft"))
	printError(persistence.NewEngine(cfg, nil))
}
