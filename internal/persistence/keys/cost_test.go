package keys

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestCost(t *testing.T) {
	long := strings.Repeat("o", FreeOutput+10)
	for _, c := range []struct {
		key  []byte
		m    proto.Message
		want int64
	}{
		{ServiceKey("w", "1"), &record.Service{Name: "w", Id: "1", Node: "n", Port: 80, ModifyIndex: 1 << 60}, 702},
		{
			ServiceKey("w", "1"),
			&record.Service{Tags: slices.Repeat([]string{"t"}, 10), Meta: []*record.Pair{{Key: "k"}}},
			700 + 330 + 101 + (10*68 - 512),
		},
		{
			ServiceKey("w", "1"), &record.Service{Checks: []*record.Check{{Output: long}, {Output: "ok"}}},
			700 + 2*512 + 10,
		},
		{
			NodeCheckKey("n", "c"), &record.Check{Headers: []*record.Header{{Name: "h", Values: []string{"", ""}}}},
			512 + 101 + 64,
		},
		{LeaseKey(NodeCheckKey("n", "c")), &record.Lease{Deadline: 1, Output: &long}, 10},
		{GoneKey("w", "1"), &record.Lease{Deadline: 1}, 214},
		{NodeKey("n"), &record.Node{Id: "n"}, 501},
		{NodeKey("n"), &record.Node{Id: "n", Member: true}, 0},
		{NodeKey("n"), &record.Node{Id: "n", Lost: true}, 0},
		{SessionKey("s"), &record.Session{Id: "s"}, 0},
	} {
		value, _ := EncodeRecord(c.m)
		if got, err := Cost(c.key, value); err != nil || got != c.want {
			t.Errorf("%q, %v: %d (%v), want %d", c.key, c.m, got, err, c.want)
		}
	}
}
