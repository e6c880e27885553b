package textdiff

import "slices"

// Bounds of a comparison. They allow about 4,000 changes of lines that occur in both texts. A line
// that only one text has does not count.
const (
	maxSteps = 10_000_000 // comparisons of two lines
	maxDepth = 2048       // changes, from each end
)

// span is a range of lines. It counts from 0, and excludes to.
type span struct{ from, to int }

// edit replaces lines of the old text, a, with lines of the new text, b.
type edit struct{ a, b span }

// item is a line that occurs in both texts. Equal lines have the same id.
type item struct{ id, line int32 }

// comparison finds a longest common subsequence. It uses the linear-space algorithm from E. Myers,
// "An O(ND) Difference Algorithm and Its Variations" (1986), section 4b.
type comparison struct {
	a, b              text
	forward, backward search
	gaveUp            bool
	edits             []edit
	nextA, nextB      int // the lines after the last match
}

// compare returns the edits that turn a into b, in order. They are minimal if exact is set.
func compare(a, b text) (edits []edit, exact bool) {
	itemsA, itemsB := commonItems(a, b)
	diagonals := 2*min(len(itemsA)+len(itemsB), maxDepth) + 3
	c := comparison{
		a: a, b: b,
		forward:  search{furthest: make([]int, diagonals)},
		backward: search{furthest: make([]int, diagonals), reversed: true},
	}
	c.align(itemsA, itemsB)
	c.match(a.len(), b.len())
	return c.edits, !c.gaveUp
}

// commonItems omits the lines that cannot match. Most changed lines are of that kind.
func commonItems(a, b text) (itemsA, itemsB []item) {
	ids := map[string]int32{}
	itemsA = make([]item, a.len())
	for i := range itemsA {
		id, known := ids[a.lines(i, 1)]
		if !known {
			id = int32(len(ids))
			ids[a.lines(i, 1)] = id
		}
		itemsA[i] = item{id, int32(i)}
	}
	inB := make([]bool, len(ids))
	itemsB = make([]item, 0, b.len())
	for i := range b.len() {
		if id, known := ids[b.lines(i, 1)]; known {
			inB[id] = true
			itemsB = append(itemsB, item{id, int32(i)})
		}
	}
	return slices.DeleteFunc(itemsA, func(it item) bool { return !inB[it.id] }), itemsB
}

// align calls match for the unchanged lines, in order.
func (c *comparison) align(a, b []item) {
	head := c.forward.equalRun(a, b, 0, 0)
	c.matchAll(a[:head], b[:head])
	a, b = a[head:], b[head:]
	tail := c.backward.equalRun(a, b, 0, 0)
	n, m := len(a)-tail, len(b)-tail
	x, y, found := c.middle(a[:n], b[:m])
	if found {
		c.align(a[:x], b[:y])
		c.align(a[x:n], b[y:m])
	}
	c.matchAll(a[n:], b[m:])
}

// middle returns a point that has half of the changes on each side. It searches from both ends
// until the searches meet. It finds none if a or b is empty, or if it reaches a bound.
func (c *comparison) middle(a, b []item) (x, y int, found bool) {
	if len(a) == 0 || len(b) == 0 {
		return 0, 0, false
	}
	c.forward.depth, c.backward.depth = -1, -1
	for c.forward.depth < maxDepth && c.forward.steps+c.backward.steps < maxSteps {
		x, y, found = c.forward.deepen(a, b, &c.backward)
		if found {
			return x, y, true
		}
		x, y, found = c.backward.deepen(a, b, &c.forward)
		if found {
			return len(a) - x, len(b) - y, true
		}
	}
	c.gaveUp = true
	return 0, 0, false
}

func (c *comparison) matchAll(a, b []item) {
	for i := range a {
		c.match(int(a[i].line), int(b[i].line))
	}
}

// match records an unchanged line. The lines since the previous match become an edit.
func (c *comparison) match(lineA, lineB int) {
	if lineA > c.nextA || lineB > c.nextB {
		c.add(edit{span{c.nextA, lineA}, span{c.nextB, lineB}})
	}
	c.nextA, c.nextB = lineA+1, lineB+1
}

// add appends an edit. It joins it with the previous one if the lines between them also match
// above or below both. Otherwise a line such as "}" could divide a new block.
func (c *comparison) add(e edit) {
	for _, previous := range slices.Backward(c.edits) {
		gap := e.a.from - previous.a.to
		a, b := span{previous.a.from, e.a.to}, span{previous.b.from, e.b.to}
		if c.a.lines(a.from, gap) == c.b.lines(b.from, gap) {
			e = edit{span{a.from + gap, a.to}, span{b.from + gap, b.to}}
		} else if c.a.lines(a.to-gap, gap) == c.b.lines(b.to-gap, gap) {
			e = edit{span{a.from, a.to - gap}, span{b.from, b.to - gap}}
		} else {
			break
		}
		c.edits = c.edits[:len(c.edits)-1]
	}
	c.edits = append(c.edits, e)
}

// search advances through a and b from one end. At the point (x, y) it has passed x items of a and
// y items of b. That point is on the diagonal x-y.
type search struct {
	reversed bool
	depth    int   // the number of changes that it may use
	furthest []int // the largest x that it reaches on each diagonal; diagonal 0 is in the middle
	steps    int
}

// deepen allows one more change. It returns a point where s has met the opposite search, if any.
func (s *search) deepen(a, b []item, opposite *search) (x, y int, met bool) {
	s.depth++
	zero := len(s.furthest) / 2
	low, high := max(-s.depth, -len(b)), min(s.depth, len(a))
	s.furthest[zero+low-1], s.furthest[zero+high+1] = -1, -1
	// Each change leads to an adjacent diagonal, so k has the parity of the depth.
	for k := low + (low+s.depth)%2; k <= high && s.steps+opposite.steps < maxSteps; k += 2 {
		x = max(s.furthest[zero+k-1]+1, s.furthest[zero+k+1])
		x = min(x, len(a), len(b)+k)
		x += s.equalRun(a, b, x, x-k)
		s.furthest[zero+k] = x
		mirrored := len(a) - len(b) - k
		if max(mirrored, -mirrored) <= opposite.depth && x+opposite.furthest[zero+mirrored] >= len(a) {
			return x, x - k, true
		}
	}
	return 0, 0, false
}

// equalRun returns the number of equal items that follow a point.
func (s *search) equalRun(a, b []item, x, y int) (n int) {
	limit := min(len(a)-x, len(b)-y)
	direction := 1
	if s.reversed {
		x, y, direction = len(a)-1-x, len(b)-1-y, -1
	}
	for n < limit && a[x+n*direction].id == b[y+n*direction].id {
		n++
	}
	s.steps += n + 1
	return n
}
