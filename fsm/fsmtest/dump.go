package fsmtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Dump lists the registry as it is stored at an index, without the time, one line for each record,
// sorted: services, checks, sessions, user events, policies, tokens, and the internal records of
// deadlines, locks and the clients' shares of idempotency results. It also checks the stored cost
// of the registry.
func Dump(t testing.TB, db *mvcc.DB, index uint64) []string {
	t.Helper()
	view, err := db.RecentViewAt(index)
	if err != nil {
		t.Fatalf("view at %d: %v", index, err)
	}
	defer view.Close()
	var lines []string
	costs := Costs{}
	prefixes := []string{
		keys.ServicePrefix, keys.CheckPrefix, keys.SessionPrefix, keys.NodePrefix, keys.UserEventPrefix,
		"sys:lease:", "sys:due:", "sys:gone:", "sys:delay:", "sys:revoked:", "sys:held:", "sys:idem-share:",
		"sys:backups", "sys:acl",
	}
	for _, prefix := range prefixes {
		err := view.Scan([]byte(prefix), nil, func(key, value []byte) error {
			if string(key) == keys.UserEventPrefix {
				return nil // the order of the slots
			}
			if err := costs.Add(key, value); err != nil {
				return err
			}
			line, err := dumpRecord(prefix, key, value)
			lines = append(lines, line)
			return err
		})
		if err != nil {
			t.Fatalf("reading %q at %d: %v", prefix, index, err)
		}
	}
	for _, prefix := range [][]byte{keys.RegistryKey(), []byte(keys.AccountPrefix)} {
		if err := view.Scan(prefix, nil, costs.Add); err != nil {
			t.Fatal(err)
		}
	}
	if err := costs.Check(); err != nil {
		t.Fatalf("at index %d: %v", index, err)
	}
	slices.Sort(lines)
	return lines
}

func dumpRecord(prefix string, key, value []byte) (string, error) {
	var m proto.Message
	switch prefix {
	case keys.ServicePrefix:
		m = new(record.Service)
	case keys.CheckPrefix:
		m = new(record.Check)
	case keys.NodePrefix:
		m = new(record.Node)
	case keys.SessionPrefix:
		m = new(record.Session)
	case keys.UserEventPrefix:
		m = new(record.UserEvent)
		key = []byte(prefix)
	case "sys:due:":
		at, subject, _ := keys.DueAt(key)
		return dumpDue(at, string(subject)), nil
	case "sys:backups":
		m = new(record.Backups)
	case "sys:acl":
		kind, _ := keys.KindOf(key)
		m = kind.Record()
	case "sys:idem-share:":
		m = new(record.IdempotencyShare)
	case "sys:held:":
		return string(key), nil
	default:
		l := new(record.Lease)
		err := keys.DecodeRecord(value, l)
		return dumpLease(string(key), Lease{l.Deadline, l.Indexed, l.Output, l.Time, l.RevokedAt, l.Session}), err
	}
	err := keys.DecodeRecord(value, m)
	return dumpMessage(string(key), m), err
}

func dumpDue(at int64, subject string) string { return fmt.Sprintf("sys:due:%d %s", at, subject) }

func dumpLease(key string, l Lease) string {
	output := ""
	if l.Output != nil {
		output = fmt.Sprintf(" %q", *l.Output)
	}
	return fmt.Sprintf("%s %d %d %d %d%s", key, l.Deadline, l.Indexed, l.Time, l.RevokedAt, output+l.Session)
}

func dumpMessage(key string, m proto.Message) string {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	return strings.TrimSpace(fmt.Sprintf("%s %x %v", key, b, err))
}
