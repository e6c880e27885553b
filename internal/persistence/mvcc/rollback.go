package mvcc

import "slices"

// savepoint is the point to which Rollback returns. The zero value is the beginning of the entry.
type savepoint struct {
	// touched is the length of Tx.touched at that point.
	touched int
	// replaced has the entry's writes that it has overwritten since, the oldest first.
	replaced []pendingWrite
}

type pendingWrite struct {
	cell   *cell
	next   content
	exists bool
}

// remember is called before the entry writes the key of c again.
func (s *savepoint) remember(c *cell) {
	if s.touched > 0 {
		s.replaced = append(s.replaced, pendingWrite{c, c.next, c.exists})
	}
}

// Savepoint makes Rollback keep the entry's writes so far. The entry must call ReleaseSavepoint
// before it ends, and must not call DeleteRange at all.
func (t *Tx) Savepoint() { t.saved = savepoint{touched: len(t.touched)} }

// ReleaseSavepoint makes Rollback drop all writes of the entry again.
func (t *Tx) ReleaseSavepoint() { t.saved = savepoint{} }

// Rollback drops this entry's writes so far, or those since the savepoint.
func (t *Tx) Rollback() {
	for _, w := range slices.Backward(t.saved.replaced) {
		w.cell.next, w.cell.exists = w.next, w.exists
	}
	t.saved.replaced = nil
	for _, c := range t.touched[t.saved.touched:] {
		c.tx, c.next = 0, content{}
	}
	t.touched = t.touched[:t.saved.touched]
	t.prefixes.reset()
	t.ranges = nil
}
