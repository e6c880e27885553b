package compare

import (
	"fmt"
	"time"

	"github.com/neogan74/konsul/client"
)

const (
	// floodBatch is the number of steps in a transaction. They use different keys.
	floodBatch     = 128
	floodValueSize = 4 << 10
	applications   = 20
)

// flood is a workload that competes with quiet changes for the space of the history.
type flood struct {
	// step returns the operations that write the nth value.
	step func(n int, value []byte, session string) []client.Op
	// copies is how often the history stores each value: twice if it is replaced or deleted.
	copies int
	// authors gives the quiet changes another author than the flood.
	authors bool
}

var floods = map[string]flood{
	"busy-keys":           {step: overwriteStatus, copies: 2},
	"routine":             {step: countLockAndCache, copies: 2},
	"queue":               {step: advanceQueue, copies: 2},
	"attacker":            {step: spreadBelowPrefix, copies: 1},
	"new-folders":         {step: spreadOverTopFolders, copies: 1},
	"new-folders-authors": {step: spreadOverTopFolders, copies: 1, authors: true},
}

// applicationKey returns the nth key of a kind. All kinds share the folders of the applications.
func applicationKey(n int, kind string) string {
	return fmt.Sprintf("app%02d/%s-%03d", n%applications, kind, n)
}

func overwriteStatus(n int, value []byte, _ string) []client.Op {
	return []client.Op{client.OpSet(applicationKey(n%floodBatch, "status"), value)}
}

func countLockAndCache(n int, value []byte, session string) []client.Op {
	slot := n % floodBatch
	lock := client.OpAcquire(applicationKey(slot, "lock"), nil, session)
	held := n/floodBatch%2 == 1
	if held {
		lock = client.OpRelease(applicationKey(slot, "lock"), session)
	}
	count := client.OpAdd(applicationKey(slot, "counter"), 1)
	cache := client.OpSet(applicationKey(slot, "cache"), value).WithTTL(time.Minute)
	return []client.Op{count, lock, cache}
}

func advanceQueue(n int, value []byte, _ string) []client.Op {
	const item = "app00/queue/%010d"
	return []client.Op{client.OpSet(fmt.Sprintf(item, n+floodBatch), value), client.OpDelete(fmt.Sprintf(item, n))}
}

func spreadBelowPrefix(n int, value []byte, _ string) []client.Op {
	return []client.Op{client.OpSet(fmt.Sprintf("scratch/%d/key", n), value)}
}

// spreadOverTopFolders uses folders that sort between those of the applications.
func spreadOverTopFolders(n int, value []byte, _ string) []client.Op {
	return []client.Op{client.OpSet(fmt.Sprintf("app%02d-%d/key", n%applications, n), value)}
}
