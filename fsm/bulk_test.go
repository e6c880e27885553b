package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
)

func txnOf(ops ...*command.Op) *command.Txn { return &command.Txn{Then: ops} }

func setLargest(m *Machine) { m.Txn(Set("large", strings.Repeat("x", command.MaxValueLen))) }

// comparesOfLargest returns n transactions that each read the value of setLargest.
func comparesOfLargest(n int) []*command.Txn {
	compare := &command.Compare{Key: []byte("large"), Target: command.Compare_VALUE, Operator: command.Compare_GREATER}
	return slices.Repeat([]*command.Txn{{Compare: []*command.Compare{compare}}}, n)
}

func TestARefusedPartOfABulkLeavesNoTrace(t *testing.T) {
	t.Parallel()
	expiring := Set("new", "1")
	expiring.Ttl = int64(time.Minute)
	// The parts around it change the record of the same session, and delete keys, too.
	refused := txnOf(Delete("large/0001"), expiring, Add("text", 1))
	digestWith := func(middle *command.Txn, want command.Result_Code) [32]byte {
		m := New(t)
		holdLarge(m, &command.SessionCreate{Id: "s"}, 4)
		m.Txn(Set("text", "x"))
		res := m.Do(Bulk(txnOf(Delete("large/0000")), middle, txnOf(Delete("large/0002"))))
		require.Equal(t, want, res.Parts[1].Code)
		return m.MustDigest(res.Index)
	}
	require.Equal(t, digestWith(txnOf(), command.Result_SKIPPED), digestWith(refused, command.Result_NOT_INTEGER))
}

func TestThePartsOfABulkShareTheBoundOnStoredValues(t *testing.T) {
	t.Parallel()
	m := New(t)
	setLargest(m)
	const fit = command.MaxStoredBytes / command.MaxValueLen
	res := m.Do(Bulk(comparesOfLargest(fit + 1)...))
	require.True(t, res.Parts[fit-1].Succeeded)
	require.Equal(t, command.Result_SKIPPED, res.Parts[fit].Code)
}

// docs/http-api.md states this rate.
func TestOneResultForManyPutsRaisesTheRateOfAClient(t *testing.T) {
	t.Parallel()
	m := New(t)
	var puts []*command.Txn
	for i := range 32 {
		puts = append(puts, txnOf(Set(fmt.Sprint(i), "v")))
	}
	entry := m.Entry(Bulk(puts...))
	entry.Index = 1 << 53 // as long as an index after a restore
	res := m.Apply(entry).(*command.Result)
	const keyLen, clientLen = 64, 16 // with tokens
	size := 2*keyLen + clientLen + proto.Size(res) + command.IdempotencyOverhead
	results := command.MaxIdempotencyBytes / 2 / size
	require.Greater(t, float64(results*len(puts))/command.IdempotencyTTL.Seconds(), 6000.0)
}

func TestABulkHasOnlyPartsThatCanShareAnEntry(t *testing.T) {
	t.Parallel()
	for name, parts := range map[string][]*command.Txn{
		"get":      {txnOf(Get("a"))},
		"prefix":   {{Else: []*command.Op{DeletePrefix("a")}}},
		"lock":     {txnOf(release("a", "s"))},
		"message":  {{Message: "why"}},
		"undo":     {{Undoes: 1}},
		"invalid":  {txnOf(Set("", ""))},
		"missing":  {nil},
		"too many": append(comparesOfLargest(command.MaxOps), txnOf()),
	} {
		require.Error(t, command.Validate(command.Type_TYPE_BULK, &command.Bulk{Parts: parts}), name)
	}
}
