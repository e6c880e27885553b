package changelog

import (
	"cmp"
	"hash/maphash"
	"slices"
	"sync"
)

// authorSet is a Bloom filter of authors, with up to three bits for each. It is never stored.
type authorSet uint64

var authorSeed = maphash.MakeSeed()

func setOf(author string) authorSet {
	h := maphash.String(authorSeed, author)
	return 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63)
}

// blockAuthors has the authors of a segment's change blocks, so that the search for one author
// skips the writes of all others. It knows the blocks that this process has written or searched.
type blockAuthors struct {
	mu    sync.Mutex
	known []authorsAt // by offset
}

type authorsAt struct {
	offset int64
	set    authorSet
}

func (a *blockAuthors) find(offset int64) (at int, found bool) {
	if last := len(a.known) - 1; last >= 0 && a.known[last].offset == offset { // as for each new change
		return last, true
	}
	byOffset := func(b authorsAt, offset int64) int { return cmp.Compare(b.offset, offset) }
	return slices.BinarySearchFunc(a.known, offset, byOffset)
}

// add adds authors to a block. The first call must have all that the block has so far.
func (a *blockAuthors) add(offset int64, set authorSet) {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, found := a.find(offset)
	if !found {
		a.known = slices.Insert(a.known, at, authorsAt{offset: offset})
	}
	a.known[at].set |= set
}

// learn adds the authors of all changes of a block.
func (a *blockAuthors) learn(offset int64, changes []Change) {
	var set authorSet
	for i := range changes {
		set |= setOf(changes[i].Author)
	}
	a.add(offset, set)
}

// exclude reports whether a block is known to have none of the authors. It is false without any.
func (a *blockAuthors) exclude(offset int64, authors []string) bool {
	if len(authors) == 0 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	at, found := a.find(offset)
	mayHave := func(author string) bool { return setOf(author)&^a.known[at].set == 0 }
	return found && !slices.ContainsFunc(authors, mayHave)
}
