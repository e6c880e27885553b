package harness

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/testkit"
)

// LargeKeys is the number of keys in LargeItems. They take two entries.
const LargeKeys = 1100

// LargeItems returns the body of a POST /apply that gives LargeKeys keys with a prefix one value.
func LargeItems(prefix, value string) (body wire.ApplyItems[string]) {
	body.Items = map[string]string{}
	for i := range LargeKeys {
		body.Items[fmt.Sprint(prefix, i)] = value
	}
	return body
}

// MustApplyLarge applies LargeItems, and returns the indexes that undo it.
func (c *Client) MustApplyLarge(t testing.TB, prefix, value string) []uint64 {
	t.Helper()
	var result wire.Applied
	response, err := c.Post(testkit.Context(t), "/apply?prefix="+prefix, LargeItems(prefix, value))
	require.NoError(t, err)
	require.NoError(t, response.Want(200))
	require.NoError(t, response.JSON(&result))
	require.EqualValues(t, LargeKeys, result.Created+result.Updated)
	return result.Indexes
}

// MustUndo undoes the change that has an index.
func (c *Client) MustUndo(t testing.TB, index uint64) (result wire.RolledBack) {
	t.Helper()
	response, err := c.Do(testkit.Context(t), "POST", fmt.Sprint("/undo?index=", index), nil)
	require.NoError(t, err)
	require.NoError(t, response.Want(200))
	require.NoError(t, response.JSON(&result))
	return result
}

// Row is a change in the grouped log. Index is that of its newest part.
type Row struct {
	Index, Change uint64
	Keys          int
	Unfinished    bool
}

// MustRows returns the first page of the grouped log of a prefix.
func (c *Client) MustRows(t testing.TB, prefix string) (rows []Row) {
	t.Helper()
	var page struct {
		Changes []struct {
			Row
			Omitted int
		}
	}
	response, err := c.Get(testkit.Context(t), "/changes?group=true&prefix="+prefix)
	require.NoError(t, err)
	require.NoError(t, response.Want(200))
	require.NoError(t, response.JSON(&page))
	for i, e := range page.Changes {
		if i == 0 || e.Name() != rows[len(rows)-1].Name() {
			rows = append(rows, e.Row)
		}
		rows[len(rows)-1].Keys += 1 + e.Omitted
	}
	return rows
}

// Name returns the index that names the change.
func (r Row) Name() uint64 { return cmp.Or(r.Change, r.Index) }
