package snapshot

// Mark tells apart the states that two copies of a cluster have at the same index. A cluster that
// runs on a copied disk has the id and the indexes of the original, but other data. So each backup
// first writes a new, random mark into the state, and an increment names the mark of the state that
// it continues.
//
// The upper 32 bits count the marks of the cluster, and the lower 32 are random. A state before the
// first backup has the mark 0.
type Mark uint64

// Next returns the mark that follows m.
func (m Mark) Next(random uint32) Mark { return Mark(m.count()+1)<<32 | Mark(random) }

func (m Mark) count() uint32 { return uint32(m >> 32) }

// MayPrecede reports whether one cluster can have had the mark m, and at a later index the mark
// later. If not, they belong to different copies.
func (m Mark) MayPrecede(later Mark) bool { return m == later || m.count() < later.count() }
