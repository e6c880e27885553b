package badgerfiles

// Badger writes and reads tables through memory maps, so each page that it has touched stays in the
// resident memory of the process. Most of them hold old versions that no client reads. The kernel
// can reclaim a page more cheaply once no process maps it.

// ReleaseNewPages releases the pages of the tables that Badger has written since the last call.
// Pages that readers map later stay.
func (gd *Guard) ReleaseNewPages() {
	gd.releasing.Lock()
	defer gd.releasing.Unlock()
	seen := make(map[uint64]bool, len(gd.released))
	gd.releaseTables(func(id uint64) bool {
		seen[id] = true
		return !gd.released[id]
	})
	gd.released = seen
}

// ReleaseAllPages releases the pages of all tables. Call it after a read of the whole state.
func (gd *Guard) ReleaseAllPages() {
	gd.releaseTables(func(uint64) bool { return true })
}

// releaseTables releases the pages of the wanted tables, except those of their indexes. An index is
// a verified private copy, which the kernel would replace by the content of the file.
func (gd *Guard) releaseTables(wanted func(id uint64) bool) {
	if gd.dir == "" {
		return // the tables are on the heap
	}
	tables := gd.tree.Load().acquireFunc(wanted)
	defer release(tables)
	for _, t := range tables {
		releasePages(t.Data[:indexStart(t)])
	}
}
