package transport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// Members that do not respond are named once, then once a minute, and again when they are back.
// The records of a follower, and of a removed member, are dropped.
func TestUnresponsiveMembersAreNamed(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		var out bytes.Buffer
		c := newContacts(hclog.New(&hclog.LoggerOptions{Output: &out, DisableTime: true}))
		down := map[raft.ServerID]bool{}
		servers := []raft.Server{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}
		// run has this node call the others for a while, and returns what was logged.
		run := func(d time.Duration, call ...raft.ServerID) []string {
			out.Reset()
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				for _, id := range call {
					_ = c.call(id, "addr", func() error {
						if down[id] {
							return errors.New("refused")
						}
						return nil
					})
				}
				c.report(servers)
			}
			return strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
		}
		check := func(got []string, want ...string) {
			t.Helper()
			if len(got) != len(want) {
				t.Fatalf("logged %q, not %q", got, want)
			}
			for i := range want {
				if !strings.HasPrefix(got[i], want[i]) {
					t.Fatalf("logged %q, not %q", got, want)
				}
			}
		}
		check(run(time.Hour, "n2", "n3"), "")
		down["n3"] = true
		check(run(2*time.Second, "n2", "n3"), "")
		check(run(150*time.Second, "n2", "n3"), "[WARN]  n3 does not respond: for=3s n3=refused",
			"[WARN]  n3 does not respond: for=1m3s", "[WARN]  n3 does not respond: for=2m3s")
		down["n2"] = true
		check(run(50*time.Second, "n2", "n3"), "[ERROR] no majority: n2 and n3 do not respond: for=")
		down["n2"] = false
		check(run(5*time.Second, "n2", "n3"), "[INFO]  n2 responds again: node=n2 after=50s")
		c.forget() // it follows a leader now
		down["n2"] = true
		check(run(time.Second, "n2"), "") // one call on the way to that: nothing is known about the time after it
		check(run(time.Hour), "")
		servers = servers[:2] // n3 was removed
		c.forget()
		check(run(time.Second, "n2"), "")
		if len(c.members) != 1 {
			t.Errorf("%d members are kept", len(c.members))
		}
	})
}

// cutOff is an error like that of go-msgpack for a response whose connection was closed.
type cutOff struct{}

func (cutOff) Error() string { return "msgpack decode error [pos 7]: use of closed network connection" }
func (cutOff) Cause() error  { return &net.OpError{Op: "read", Err: net.ErrClosed} }

// Of raft's own lines the log keeps what is new: nothing about connections, the rest once a minute
// for each member.
func TestRaftsLinesAreFiltered(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		var out bytes.Buffer
		l := NewLogger(hclog.New(&hclog.LoggerOptions{Output: &out, DisableTime: true}))
		for range 90 { // seconds
			l.Error("failed to heartbeat to",
				"peer", "n2", "error", fmt.Errorf("connecting: %w", &net.OpError{Op: "dial", Err: io.EOF}))
			l.Error("failed to appendEntries to", "peer", "n4", "error", cutOff{}) // the node stops
			l.Error("failed to make requestVote RPC", "target", "n2", "error", errNotCandidate)
			l.Warn("heartbeat timeout reached, starting election")
			l.Error("failed to appendEntries to", "peer", "n2", "error", errNotFlushed)
			l.Error("failed to appendEntries to", "peer", "n3", "error", errNotFlushed)
			l.Info("election won")
			time.Sleep(time.Second)
		}
		for text, want := range map[string]int{
			"[ERROR]":                   4,
			"peer=n2":                   2,
			"peer=n3":                   2,
			"peer=n4":                   0,
			"[WARN]":                    0,
			"[INFO]  heartbeat timeout": 2,
			"election won":              90,
		} {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("%d lines have %q, not %d", got, text, want)
			}
		}
	})
}
