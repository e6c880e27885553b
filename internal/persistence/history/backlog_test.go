package history

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

// TestChangesAreWholeIndexes: an index with more changes than the limit is
// complete, and ends its page.
func TestChangesAreWholeIndexes(t *testing.T) {
	e := openTest(t, Options{})
	put(t, e, 1, "kv:before", "x")
	var pairs []string
	for i := range 500 {
		pairs = append(pairs, fmt.Sprintf("kv:k%03d", i), "x")
	}
	put(t, e, 2, pairs...)
	put(t, e, 3, "kv:after", "x")
	var sizes []int
	for after, more := uint64(0), true; more; {
		var page []Change
		var err error
		page, more, err = changesPage(context.Background(), e, []byte("kv:"), after, 1<<40, 10)
		if err != nil {
			t.Fatal(err)
		}
		sizes = append(sizes, len(page))
		after = page[len(page)-1].Index
	}
	if fmt.Sprint(sizes) != "[501 1]" {
		t.Fatal(sizes)
	}
}

// A watch chooses between the history and its memory by its position. If the first piece of a large
// index moved the position, the watch could get that index again from its memory.
func TestTheFirstPieceOfAnIndexDoesNotMoveThePosition(t *testing.T) {
	e := openTest(t, Options{})
	var pairs []string
	for i := range pieceChanges + 1 {
		pairs = append(pairs, fmt.Sprintf("kv:%06d", i), "x")
	}
	put(t, e, 5, pairs...)
	b := e.Backlog(allKeys, false)
	var steps []string
	for after := uint64(0); after < 5; {
		page, complete, err := b.Next(t.Context(), after, 5, 2)
		if err != nil {
			t.Fatal(err)
		}
		steps = append(steps, fmt.Sprintf("%d up to %d", len(page), complete))
		after = complete
	}
	if got, want := strings.Join(steps, ", "), "0 up to 4, 8192 up to 4, 1 up to 5"; got != want {
		t.Errorf("the changes came as %s, want %s", got, want)
	}
}

func TestChangesBoundTheirBytes(t *testing.T) {
	e := openTest(t, Options{})
	for i := uint64(1); i <= testkit.Size[uint64](10, 40); i++ {
		put(t, e, i, fmt.Sprintf("kv:%d", i), strings.Repeat("v", 500_000))
	}
	page, more, err := changesPage(context.Background(), e, allKeys, 0, 40, 1000)
	if err != nil || !more || len(page) < 2 || len(page) > 3 {
		t.Fatalf("%d changes of half a MB, more: %v, %v", len(page), more, err)
	}
	page, more, err = changesPage(context.Background(), e, allKeys, page[len(page)-1].Index, 4, 1000)
	if err != nil || more || len(page) == 0 || page[len(page)-1].Index != 4 {
		t.Fatalf("%d changes, more: %v, %v", len(page), more, err)
	}
}

// A Backlog never reports an index as complete that is not published.
func TestABacklogEndsAtThePublished(t *testing.T) {
	e := openTest(t, Options{})
	put(t, e, 10)
	_, complete, err := e.Backlog(allKeys, false).Next(context.Background(), 10, 20, 100)
	if err != nil || complete > 10 {
		t.Errorf("complete up to %d (%v), but only 10 is published", complete, err)
	}
}

// changesPage returns the first page of the changes after index after; more reports whether there
// are others up to upTo.
func changesPage(
	ctx context.Context, e *testEngine, prefix []byte, after, upTo uint64, limit int,
) (changes []Change, more bool, err error) {
	changes, complete, err := e.Backlog(prefix, false).Next(ctx, after, upTo, limit)
	return changes, complete < min(upTo, e.Published()), err
}
