package proxies

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

const (
	prefix     = "app/"
	earlierKey = prefix + "earlier" // is only in the backup
	laterKey   = prefix + "later"   // is not in the backup
)

// parity has the key that exists after an even and after an odd transaction.
var parity = [2]string{prefix + "even", prefix + "odd"}

// transaction writes its number to three keys, and deletes a fourth.
func transaction(n int64) []client.Op {
	value := []byte(strconv.FormatInt(n, 10))
	return []client.Op{
		client.OpSet(prefix+"a", value), client.OpDelete(parity[(n+1)%2]),
		client.OpSet(parity[n%2], value), client.OpSet(prefix+"z", value),
	}
}

// state has the values of the keys below the prefix.
type state map[string]string

// number returns the number of the transaction that has left this state, or an error if it has a
// part of one.
func (s state) number() (int64, error) {
	text := s[prefix+"a"]
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || s[prefix+"z"] != text || s[parity[n%2]] != text || s[parity[(n+1)%2]] != "" {
		return 0, fmt.Errorf("the copy has shown half a transaction: %v", s)
	}
	return n, nil
}

// replica is a client's copy of the prefix.
type replica struct {
	name string
	// shown returns the states that the client has shown since the last call.
	shown func() ([]state, error)
	last  state
}

// update checks the new states.
func (r *replica) update() error {
	states, err := r.shown()
	if err != nil {
		return err
	}
	for _, s := range states {
		if _, err := s.number(); err != nil {
			return testkit.Permanent(err)
		}
		r.last = s
	}
	if r.last == nil {
		return errors.New("the copy has shown nothing")
	}
	return nil
}

func (r *replica) reaches(wanted int64) error {
	if err := r.update(); err != nil {
		return err
	}
	if n, _ := r.last.number(); n < wanted {
		return fmt.Errorf("the copy has transaction %d, want %d", n, wanted)
	}
	return nil
}

func (r *replica) equals(stored state) error {
	if err := r.update(); err != nil {
		return err
	}
	if !maps.Equal(r.last, stored) {
		return fmt.Errorf("the copy is %v, and the store %v", r.last, stored)
	}
	return nil
}

// printedCopy is that of a program that prints each state as a line of JSON.
func printedCopy(name string, out output) *replica {
	seen := 0
	return &replica{name: name, shown: func() (states []state, err error) {
		for _, line := range out.lines("")[seen:] {
			seen++
			if line[0] != '{' { // a message about a failure
				continue
			}
			var s state
			if err := json.Unmarshal([]byte(line), &s); err != nil {
				return nil, testkit.Permanent(fmt.Errorf("%q: %w", line, err))
			}
			states = append(states, s)
		}
		return states, nil
	}}
}

// printFiles is a shell command that prints the files of $DIR as a state.
const printFiles = `cd "$DIR"; line=
for file in *; do read -r value <"$file"; line="$line,\"` + prefix + `$file\":\"$value\""; done
echo "{${line#,}}"`

// pulledCopy is the directory of kv pull, as its command finds it.
func pulledCopy(t *testing.T, c *cluster, p *proxy) *replica {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "pulled")
	return printedCopy("kv pull", start(t, append(c.environment(p), "DIR="+dir),
		c.Nodes[0].Binary(), "kv", "pull", "--watch", "--prune", "--prefix", prefix, "--exec", printFiles, dir))
}

// goCopy is that of WatchPrefix.
func goCopy(t *testing.T, c *client.Client) *replica {
	t.Helper()
	var mu sync.Mutex
	var states []state
	repeat(t, time.Hour, func(ctx context.Context) {
		for current, err := range c.WatchPrefix(ctx, prefix) {
			if err != nil {
				assert.ErrorIs(t, err, context.Canceled)
				return
			}
			s := state{}
			for key, entry := range current.Entries {
				s[key] = string(entry.Value)
			}
			mu.Lock()
			states = append(states, s)
			mu.Unlock()
		}
	})
	return &replica{name: "WatchPrefix", shown: func() (taken []state, err error) {
		mu.Lock()
		defer mu.Unlock()
		taken, states = states, nil
		return taken, nil
	}}
}
