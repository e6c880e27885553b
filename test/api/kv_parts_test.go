package api_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// threeParts is a number of keys whose last part is "p/997", "p/998" and "p/999".
const threeParts = 2*command.MaxOps + 3

// partsNode serves a cluster of the newest format, in which others write between the parts.
type partsNode struct {
	*apitest.Server
	*apitest.Local
	// other is a server whose writes do not count as proposals.
	other *apitest.Server
	// before is called with the number of each proposal. Its error is that of the proposal.
	before    func(proposal int) error
	proposals int
}

func startPartsNode(t *testing.T, l *apitest.Local) *partsNode {
	t.Helper()
	l.Apply0(fsmtest.Raise().Message, command.Type_TYPE_FORMAT_RAISE)
	n := &partsNode{Local: l, other: apitest.Start(t, apitest.Config{}, l, nil), before: func(int) error { return nil }}
	propose := func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
		n.proposals++
		if err := n.before(n.proposals); err != nil {
			return nil, err
		}
		n.other.Put(fmt.Sprint("/kv/other/", n.proposals), "v").Want(200)
		return l.Apply(ctx, p)
	}
	n.Server = apitest.Start(t, apitest.Config{}, &apitest.Node{Node: l, ApplyFunc: propose}, nil)
	return n
}

// failAt makes a proposal fail, counted from now on.
func (n *partsNode) failAt(proposal int) {
	proposal += n.proposals
	n.before = func(i int) error {
		if i == proposal {
			return raftstore.ErrOutcomeUnknown
		}
		return nil
	}
}

func (n *partsNode) count(prefix string) int {
	return len(n.Get("/kv?limit=10000&prefix=" + prefix).Object()["keys"].([]any))
}

func changesPage(t *testing.T, s *apitest.Server, query string, header ...string) (page client.Log) {
	t.Helper()
	require.NoError(t, json.Unmarshal(s.Get("/changes?"+query, header...).Want(200).Body, &page))
	return page
}

// largeRows returns the name and the number of keys of each large row on all pages of a grouped
// log.
func largeRows(t *testing.T, s *apitest.Server, query string, header ...string) (rows []string) {
	t.Helper()
	for after := ""; ; {
		page := changesPage(t, s, "group&"+query+"&after="+after, header...)
		keys := 0
		for i, e := range page.Changes {
			keys += 1 + e.Omitted
			if i+1 < len(page.Changes) && page.Changes[i+1].Name() == e.Name() {
				continue
			}
			if e.Change > 0 {
				rows = append(rows, row(e.Change, keys, e.Unfinished))
			}
			keys = 0
		}
		after = page.Next
		if after == "" {
			return rows
		}
	}
}

func row(change uint64, keys int, unfinished bool) string {
	return fmt.Sprintf("change %d, %d keys, unfinished: %t", change, keys, unfinished)
}

func TestALargeChangeIsOneRowAndHasOneUndo(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	a := n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Want(200)
	name, last := a.Uint("first_index"), a.Uint("last_index")
	require.Contains(t, string(a.Body), fmt.Sprintf(`"indexes":[%d]`, name))
	for _, query := range []string{"limit=1", "limit=2", "limit=100", "limit=1&condense", "condense&prefix=p/"} {
		require.Equal(t, []string{row(name, threeParts, false)}, largeRows(t, n.Server, query), query)
	}
	require.Equal(t, []string{row(name, 1, false)}, largeRows(t, n.Server, "key=p/0"), "without the last part")

	n.RaiseWatermark(t)
	undo := rolledBack(t, n.Post(undoIndex(last), "").Want(200).Body)
	require.EqualValues(t, threeParts, undo.Deleted)
	require.Zero(t, n.count("p/"))
	require.Equal(t, n.proposals, n.count("other/"))
	require.Equal(t, name, changesPage(t, n.Server, "limit=1").Changes[0].Undoes)

	again := rolledBack(t, n.Post(undoIndex(name), "").Want(200).Body)
	require.True(t, again.Repeated)
	require.Equal(t, undo.Written, again.Written)
	require.Len(t, undo.Indexes, 1)
	n.Post(undoIndex(undo.Indexes[0]), "").Want(200)
	require.Equal(t, threeParts, n.count("p/"))
}

func TestTheLogListsTheKeysOfAllParts(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	name := n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Uint("first_index")
	keys := map[string]bool{}
	for after, pages := "", 0; pages == 0 || after != ""; pages++ {
		page := changesPage(t, n.Server, fmt.Sprint("limit=700&change=", name+2, "&after=", after))
		require.Equal(t, []uint64{name, name + 2, name + 4}, page.Parts)
		for _, e := range page.Changes {
			require.False(t, keys[e.Key] || e.Change != name, e)
			keys[e.Key] = true
		}
		after = page.Next
	}
	require.Len(t, keys, threeParts)
	between := changesPage(t, n.Server, fmt.Sprint("change=", name+1))
	require.Equal(t, []uint64{name + 1}, between.Parts)
	require.Len(t, between.Changes, 1)
	n.Get("/changes?after=9~x").Want(400, "bad_request")
}

func TestAnEntryAfterAPartIsNoPart(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	n.StopClock() // so that entries would share an annotation
	n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Want(200)
	n.other.Put("/kv/p/0?cas=1", "v").Want(409)
	n.Post(undoIndex(n.Published()), "").Want(404, "not_found")
	require.EqualValues(t, 1, n.Post(undoIndex(n.other.Put("/kv/k", "v").Index()), "").Uint("deleted"))
}

func TestAnInterruptedChangeSaysSoAndCanBeCompletedOrUndone(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"complete", "undo"} {
		n := startPartsNode(t, apitest.NewLocal(t))
		target := fmt.Sprint("/apply?prefix=p/&from=", n.Published())
		n.failAt(3)
		name := n.Post(target, manyItems(threeParts, "v")).Want(504).Uint("index")
		require.Equal(t, []string{row(name, 2*command.MaxOps, true)}, largeRows(t, n.Server, "limit=1"))
		if next == "complete" {
			a := n.Post(target, manyItems(threeParts, "v")).Want(200)
			require.EqualValues(t, threeParts, a.Uint("created"))
			require.Contains(t, string(a.Body), fmt.Sprintf(`"indexes":[%d]`, name))
			require.Equal(t, []string{row(name, threeParts, false)}, largeRows(t, n.Server, "limit=1"))
		}
		require.Equal(t, next == "undo", rolledBack(t, n.Post(undoIndex(name), "").Want(200).Body).Unfinished)
		require.Zero(t, n.count("p/"))
	}
}

func TestAnInterruptedUndoStaysOneChange(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	applied := n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Uint("first_index")
	n.failAt(2)
	name := n.Post(undoIndex(applied), "").Want(504).Uint("index")
	require.Equal(t, []uint64{name}, rolledBack(t, n.Post(undoIndex(applied), "").Want(200).Body).Indexes)
	require.Equal(t, []string{row(name, threeParts, false), row(applied, threeParts, false)},
		largeRows(t, n.Server, "limit=3"))
}

func TestAChangeEndsEvenIfItsLastPartHasOnlyConflicts(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	n.before = func(proposal int) error {
		if proposal == 2 {
			n.other.Post("/batch/set", `{"items":{"p/997":"late","p/998":"late","p/999":"late"}}`).Want(200)
		}
		return nil
	}
	a := n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Want(200)
	require.EqualValues(t, 3, a.Uint("conflicts"))
	require.Equal(t, []string{row(a.Uint("first_index"), threeParts-3, false)}, largeRows(t, n.Server, "limit=1"))
	n.Post(undoOf(a), "").Want(200)
	require.Equal(t, 3, n.count("p/"))
}

func TestALargeChangeLooksForConflictsBeforeItsFirstPart(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"p/0", "p/999"} { // in the first part and in the last
		n := startPartsNode(t, apitest.NewLocal(t))
		name := n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Uint("first_index")
		from := n.other.Put("/kv/"+key, "later").Index() - 1
		for target, body := range map[string]string{
			undoIndex(name): "",
			fmt.Sprint("/apply?prefix=p/&from=", from): manyItems(threeParts, "new"),
		} {
			for _, a := range []*apitest.Response{
				n.Post(target, body).Want(409, "withheld"), n.Post(target+"&dry_run", body).Want(200),
			} {
				require.EqualValues(t, threeParts-1, a.Uint("withheld"))
				require.Contains(t, string(a.Body), `"conflict_keys":[{"key":"`+key+`"`)
			}
		}
		require.Equal(t, from+1, n.Published())
		n.Post(undoIndex(name)+"&partial", "").Want(200)
		require.Equal(t, 1, n.count("p/"))
	}
}

func TestNamedKeysOfSeveralPartsAreUndoneTogether(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	name := n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Uint("first_index")
	n.Post(undoIndex(name), `{"keys":["p/0","other/2"]}`).Want(404, "not_found")
	undo := rolledBack(t, n.Post(undoIndex(name), `{"keys":["p/0","p/999"]}`).Want(200).Body)
	require.Equal(t, undo.FirstIndex, undo.LastIndex)
	require.Equal(t, threeParts-2, n.count("p/"))
	require.Len(t, rolledBack(t, n.Post(undoIndex(name), "").Want(200).Body).Indexes, 1)
}

func TestAHiddenPartPreventsTheUndoOfALargeChange(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	name := n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Uint("first_index")
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, n.Local, nil)
	secret, _ := n.Token(t, `{"keys":{"p/0":"write"}}`, 0)
	stranger, _ := n.Token(t, `{"keys":{"q":"write"}}`, 0)
	require.Equal(t, []string{row(name, 1, false)}, largeRows(t, s, "", "X-Konsul-Token", secret))
	require.Equal(t, []uint64{name}, changesPage(t, s, fmt.Sprint("change=", name), "X-Konsul-Token", secret).Parts)
	require.Empty(t, changesPage(t, s, fmt.Sprint("change=", name), "X-Konsul-Token", stranger).Parts)
	s.Post(undoIndex(name), "", "X-Konsul-Token", stranger).Want(404, "not_found")
	s.Post(undoIndex(name), "", "X-Konsul-Token", secret).Want(403, "forbidden")
	require.True(t, rolledBack(t, s.Post(undoIndex(name)+"&partial", "", "X-Konsul-Token", secret).Body).Incomplete)
	require.Equal(t, threeParts-1, n.count("p/"))
}

func TestAnUndoDoesNotPassTheRestOfAChangeOffAsAllOfIt(t *testing.T) {
	t.Parallel()
	for lost, drop := range map[string]*command.HistoryDrop{
		"the first part":   {},
		"some of its keys": {Prefix: []byte("p/1")},
	} {
		n := startPartsNode(t, apitest.NewLocal(t))
		n.putParts([]string{"p/1", "p/2", "p/3"}, func(part int) {
			if part == 0 {
				n.Apply0(drop, command.Type_TYPE_HISTORY_DROP)
			}
		})
		last := n.Published()
		require.NoError(t, n.DB.History().Purge(t.Context()))
		n.Post(undoIndex(last), "").Want(410, "compacted")
		require.True(t, rolledBack(t, n.Post(undoIndex(last)+"&partial", "").Want(200).Body).Incomplete, lost)
		require.Equal(t, 1, n.count("p/"), lost)
	}
}

func TestALargeChangeIsUndoneFromAThinnedHistory(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocalWithHistory(t, history.Limits{MinBytes: 1 << 20}))
	var name uint64
	for part := range 4 { // the last one is empty
		txn := &command.Txn{Change: name, More: part < 3}
		if txn.More {
			txn.Then = []*command.Op{{Kind: command.Op_SET, Key: fmt.Append(nil, "p/", part)}}
		}
		name = cmp.Or(name, n.Apply0(txn, command.Type_TYPE_TXN).Index)
		for range 100 {
			noise := make([]byte, 8<<10)
			rand.Read(noise)
			n.other.Put("/kv/busy", string(noise)).Want(200)
		}
		n.RaiseWatermark(t)
		require.NoError(t, n.DB.History().Purge(t.Context()))
	}
	n.Get(fmt.Sprint("/kv?at=", name)).Want(410, "compacted")
	undo := rolledBack(t, n.Post(undoIndex(name), "").Want(200).Body)
	require.EqualValues(t, 3, undo.Deleted)
	require.False(t, undo.Incomplete || undo.Unfinished)
}

func TestThePartsAreSeparateChangesUntilTheFormatHasRisen(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	to := s.Put("/kv/k", "v").Index()
	s.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Want(200)
	require.Empty(t, largeRows(t, s, ""))
	changes := rolledBack(t, s.Post(rollbackTo(to), "").Want(200).Body).Indexes
	require.Len(t, changes, 3)
	require.EqualValues(t, 3, s.Post(undoIndex(changes[2]), "").Want(200).Uint("restored"))
}

func TestTheClientReturnsAWithheldResultWithItsError(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	c, err := client.New(client.Config{Addresses: []string{s.URL}})
	require.NoError(t, err)
	index := s.Post("/batch/set", manyItems(2, "bad")).Index()
	s.Put("/kv/p/0", "later").Want(200)
	at := client.Point{Index: index}

	undo, err := c.Changes().Undo(t.Context(), client.UndoOptions{Index: index})
	require.ErrorIs(t, err, client.ErrWithheld)
	require.Equal(t, "p/0", undo.ConflictKeys[0].Key)
	items := map[string][]byte{"p/0": nil, "p/1": nil}
	apply, err := c.Changes().Apply(t.Context(), client.ApplyOptions{Prefix: "p/", Items: items, From: at})
	require.ErrorIs(t, err, client.ErrWithheld)
	require.EqualValues(t, 1, apply.Withheld)
	o := client.RollbackOptions{Key: "p/0", To: client.Point{Index: index - 1}, From: at}
	rollback, err := c.Changes().Rollback(t.Context(), o)
	require.ErrorIs(t, err, client.ErrWithheld)
	require.EqualValues(t, 1, rollback.Conflicts)
}

func TestAWithheldRetryDoesNotNameTheKeysOfTheFirstAttempt(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	target := fmt.Sprint("/apply?prefix=p/&from=", n.Published())
	n.failAt(3)
	n.Post(target, manyItems(threeParts, "v")).Want(504)
	n.other.Put("/kv/p/999", "later").Want(200)
	retry := n.Post(target, manyItems(threeParts, "v")).Want(409, "withheld")
	require.EqualValues(t, 2, retry.Uint("withheld"))
	require.NotContains(t, string(retry.Body), `"key":"p/0"`)
}

// putParts applies the parts of a change, each of which sets one key. Only the last ends it.
func (n *partsNode) putParts(keys []string, between func(part int)) (name uint64) {
	for i, key := range keys {
		op := &command.Op{Kind: command.Op_SET, Key: []byte(key), Value: []byte("v")}
		txn := &command.Txn{Change: name, More: i < len(keys)-1, Then: []*command.Op{op}}
		name = cmp.Or(name, n.Apply0(txn, command.Type_TYPE_TXN).Index)
		between(i)
	}
	return name
}

func TestAKeyInTwoPartsIsUndone(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	n.other.Put("/kv/p/k", "old").Want(200)
	name := n.putParts([]string{"p/k", "p/k"}, func(part int) {
		if part == 0 {
			n.other.Put("/kv/p/k", "old").Want(200)
		}
	})
	n.failAt(20) // instead of proposing forever
	n.Post(undoIndex(name), "").Want(200)
	require.Equal(t, "old", n.Get("/kv/p/k").String("value"))
}

func TestTheNameOfAChangeOutlastsItsFirstPart(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	name := n.putParts([]string{"p/a", "p/b"}, func(part int) {
		if part == 0 {
			n.DropHistory()
		}
	})
	n.Post(undoIndex(name), "").Want(410, "compacted")
	require.EqualValues(t, 1, n.Post(undoIndex(name)+"&partial", "").Want(200).Uint("deleted"))
}

func TestARetryContinuesOnlyTheChangeThatItHasBegun(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	target := fmt.Sprint("/apply?prefix=p/&from=", n.Published())
	n.failAt(3)
	name := n.Post(target, manyItems(threeParts, "v")).Want(504).Uint("index")

	later := fmt.Sprint("/apply?prefix=p/&dry_run&from=", name)
	require.Zero(t, n.Post(later, manyItems(threeParts, "v")).Object()["first_index"], "it began after the first part")
	n.other.Put("/kv/p/0", "v").Want(200) // a repair by hand in each part
	n.other.Put("/kv/p/996", "v").Want(200)
	require.Equal(t, name, n.Post(target, manyItems(threeParts, "v")).Want(200).Uint("first_index"))
}

func TestTheRestOfAPartialUndoIsAChangeOfItsOwn(t *testing.T) {
	t.Parallel()
	n := startPartsNode(t, apitest.NewLocal(t))
	name := n.Post("/apply?prefix=p/", manyItems(threeParts, "v")).Uint("first_index")
	later := n.other.Put("/kv/p/0", "later").Index()
	n.Post(undoIndex(name)+"&partial", "").Want(200)
	n.Post(undoIndex(later), "").Want(200)
	n.Post(undoOf(n.Post(undoIndex(name), "").Want(200)), "").Want(200)
	require.Equal(t, 1, n.count("p/"))
}
