package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// A node holds the body of an apply in memory, and so limits it. More items go in pages: requests
// for consecutive ranges of keys, which compare with one state and write the parts of one change.

// maxPageKeys keeps a page within a node's limit of JSON elements, of which an item has up to ten.
const maxPageKeys = wire.MaxApplyKeys / 2

// applyPage is one request of an apply.
type applyPage struct {
	ApplyOptions
	// The page has the keys above after and up to until; "" = no bound.
	after, until string
	// change names the change that the page continues, and more says that another page will.
	change uint64
	more   bool
}

// pages returns at least one page. The ranges cover the whole prefix, so Prune misses no key.
func (o *ApplyOptions) pages() []applyPage {
	var ends []string
	var last string
	var count, size int
	for _, key := range slices.Sorted(maps.Keys(o.Items)) {
		// JSON takes up to six bytes for one, and Flags and TTLs repeat the key.
		const framing = 160 // for punctuation, a number, a duration, and the fields of the body
		most := 6*(3*len(key)+len(o.Items[key])) + framing
		if last != "" && (count == maxPageKeys || size+most > wire.MaxApplyBytes) {
			ends = append(ends, last)
			count, size = 0, 0
		}
		last, count, size = key, count+1, size+most
	}
	items, flags, ttls := splitAt(o.Items, ends), splitAt(o.Flags, ends), splitAt(o.TTLs, ends)
	bounds := slices.Concat([]string{""}, ends, []string{""})
	pages := make([]applyPage, len(items))
	for i := range pages {
		pages[i] = applyPage{ApplyOptions: *o, after: bounds[i], until: bounds[i+1]}
		pages[i].Items, pages[i].Flags, pages[i].TTLs = items[i], flags[i], ttls[i]
	}
	return pages
}

// splitAt divides a map after each of the sorted keys in ends. The parts of a nil map are nil.
func splitAt[V any](all map[string]V, ends []string) []map[string]V {
	parts := make([]map[string]V, len(ends)+1)
	if all == nil {
		return parts
	}
	for i := range parts {
		parts[i] = map[string]V{}
	}
	for key, value := range all {
		i, _ := slices.BinarySearch(ends, key)
		parts[i][key] = value
	}
	return parts
}

// applyPages makes a dry run of all pages first, so that an invalid item or a conflict in the last
// one prevents the writes of the first.
func (c Changes) applyPages(ctx context.Context, o ApplyOptions) (ApplyResult, error) {
	var plan ApplyResult
	pages := o.pages()
	results := make([]ApplyResult, len(pages))
	var differing []int
	for i, page := range pages {
		page.DryRun, page.Partial = true, true
		r, err := c.applyPage(ctx, page)
		if err != nil {
			return ApplyResult{}, err
		}
		plan.add(r)
		r.Differences = nil
		results[i] = r
		if r.Transactions > 0 {
			differing = append(differing, i)
		}
	}
	if !o.Partial && plan.Conflicts+plan.Skipped > 0 {
		plan.Withheld = plan.written()
		plan.Created, plan.Updated, plan.Deleted = 0, 0, 0
	} else if !o.DryRun {
		if err := c.writePages(ctx, pages, differing, results); err != nil {
			return ApplyResult{}, err
		}
		plan = ApplyResult{}
		for _, r := range results {
			plan.add(r)
		}
	}
	if o.DryRun {
		return plan, nil
	}
	plan.Differences = nil
	if plan.written() == 0 && plan.Conflicts+plan.Skipped > 0 {
		return plan, apicall.Withheld()
	}
	return plan, nil
}

// writePages writes the pages that differ, and replaces their plans in results.
func (c Changes) writePages(ctx context.Context, pages []applyPage, differing []int, results []ApplyResult) error {
	var change, written uint64
	for n, i := range differing {
		page := pages[i]
		page.change, page.more = change, n < len(differing)-1
		page.Partial = page.Partial || change > 0 // once a part is written, the others should follow
		r, err := c.applyPage(ctx, page)
		if errors.Is(err, ErrWithheld) {
			err = nil
		}
		if failed, ok := errors.AsType[*Error](err); ok {
			failed.Index = cmp.Or(failed.Index, change)
			failed.Written += written
		}
		if err != nil {
			return err
		}
		results[i] = r
		if !page.Partial && r.written() == 0 && r.Conflicts > 0 { // a conflict since the dry run
			for _, later := range differing[n+1:] {
				rest := &results[later]
				rest.Withheld, rest.Created, rest.Updated, rest.Deleted = rest.written(), 0, 0, 0
			}
			return nil
		}
		change, written = cmp.Or(r.FirstIndex, change), written+r.written()
	}
	return nil
}

func (r *ApplyResult) written() uint64 { return r.Created + r.Updated + r.Deleted }

// add adds the result of the next page.
func (r *ApplyResult) add(page ApplyResult) {
	r.From, r.Cluster, r.Author = page.From, page.Cluster, page.Author
	r.Indexes = slices.Compact(append(r.Indexes, page.Indexes...))
	r.FirstIndex, r.LastIndex = cmp.Or(r.FirstIndex, page.FirstIndex), max(r.LastIndex, page.LastIndex)
	r.Transactions += page.Transactions
	r.Created += page.Created
	r.Updated += page.Updated
	r.Deleted += page.Deleted
	r.Unchanged += page.Unchanged
	r.Extra += page.Extra
	r.Skipped += page.Skipped
	r.Conflicts += page.Conflicts
	r.Withheld += page.Withheld
	r.ExtraKeys = appendUpTo(wire.MaxLeftKeys, r.ExtraKeys, page.ExtraKeys)
	r.SkippedKeys = appendUpTo(wire.MaxLeftKeys, r.SkippedKeys, page.SkippedKeys)
	r.ConflictKeys = appendUpTo(wire.MaxLeftKeys, r.ConflictKeys, page.ConflictKeys)
	r.Differences = appendUpTo(wire.MaxPlanKeys, r.Differences, page.Differences)
	perAuthor := map[string]int{}
	named := slices.DeleteFunc(slices.Concat(r.Keys, page.Keys), func(d Difference) bool {
		perAuthor[d.Author]++
		return perAuthor[d.Author] > wire.MaxNamedPerAuthor
	})
	r.Keys = appendUpTo(wire.MaxNamedKeys, nil, named)
}

// appendUpTo never returns nil, so that an empty list is the same as in a response.
func appendUpTo[T any](limit int, list, more []T) []T {
	if list == nil {
		list = []T{}
	}
	return append(list, more[:min(len(more), limit-len(list))]...)
}
