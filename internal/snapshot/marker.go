package snapshot

// Marker tells apart the states that two copies of a cluster have at the same index. A cluster that
// runs on a copied disk has the id and the indexes of the original, but other data. So each backup
// first writes a new, random marker into the state, and an increment names the marker of the state
// that it continues.
//
// The upper 32 bits count the markers of the cluster, and the lower 32 are random. A state before
// the first backup has the marker 0.
type Marker uint64

// Next returns the marker that follows m.
func (m Marker) Next(random uint32) Marker { return Marker(m.count()+1)<<32 | Marker(random) }

func (m Marker) count() uint32 { return uint32(m >> 32) }

// MayPrecede reports whether one cluster can have had the marker m, and at a later index the marker
// later. If not, they belong to different copies.
func (m Marker) MayPrecede(later Marker) bool { return m == later || m.count() < later.count() }
