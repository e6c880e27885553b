package mvcc

// recent caches records that the state machine has just read or written. A put reads its key first
// (for create_index), and reading it back through Badger's tables was half of an entry's processor
// time. Only Update uses it, so it needs no lock.
//
// It has a part of the state at index at. That is also the state at a later index unless there were
// other writes in between. The only such writes are versions that the engine had when it was
// opened: their entries are applied again.
//
// It has two halves, young and old. A hit moves a record to the young half. When that is full it
// becomes the old one, whose records are dropped.
type recent struct {
	engine     *engineDir
	at         uint64
	young, old map[string]content
	bytes      int // bytes in young
}

const (
	// recentHalf bounds each half, in bytes with overhead.
	recentHalf     = 16 << 20
	recentOverhead = 96
)

// begin prepares r for reads of eng at base, and drops the records that are not valid there.
func (r *recent) begin(eng *engineDir, base uint64) {
	rewound := base < r.at
	mayMissWrites := base > r.at && r.at < eng.versionAtOpen
	if r.engine != eng || rewound || mayMissWrites {
		r.forget()
	}
	r.engine, r.at = eng, base
}

func (r *recent) forget() {
	r.young = make(map[string]content)
	r.old = nil
	r.bytes = 0
}

func (r *recent) get(key []byte) (content, bool) {
	if s, ok := r.young[string(key)]; ok {
		return s, true
	}
	s, ok := r.old[string(key)]
	if ok {
		r.put(key, s)
	}
	return s, ok
}

// put caches a record; if it is large, only the head, if it has one.
func (r *recent) put(key []byte, s content) {
	s = s.withoutLargeValue(key)
	if s.value == nil {
		r.drop(key)
		return
	}
	if old, ok := r.young[string(key)]; ok {
		r.bytes -= len(old.value) + len(key) + recentOverhead
	}
	r.young[string(key)] = s
	r.bytes += len(s.value) + len(key) + recentOverhead
	if r.bytes >= recentHalf {
		r.old = r.young
		r.young = make(map[string]content, len(r.old))
		r.bytes = 0
	}
}

func (r *recent) drop(key []byte) {
	if old, ok := r.young[string(key)]; ok {
		r.bytes -= len(old.value) + len(key) + recentOverhead
		delete(r.young, string(key))
	}
	delete(r.old, string(key))
}
