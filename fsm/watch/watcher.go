package watch

// watcher is a subscription or a blocking read that waits for changes of a
// target. The hub's lock guards its fields. The one goroutine that consumes the
// watcher may write them under the read lock.
type watcher struct {
	target
	// cursor is the index up to which all changes have been consumed.
	cursor uint64
	// pending is true if matching changes may follow cursor. While it is false,
	// nothing that matches has changed since cursor, and the watcher is complete
	// up to the ring's last index. So an idle watcher never lags, however old
	// its cursor is.
	pending bool
	// err, once set, is returned by all later calls.
	err error
	// wake holds a token after pending or err was set.
	wake chan struct{}
	// cancelRead ends the last read of the history; nil if there was none.
	cancelRead func()

	bucket *bucket
	pos    int // in bucket.watchers
}

// notify wakes the watcher for a matching change. Calls come in the order of
// the indexes.
func (w *watcher) notify(index uint64) {
	if w.pending || index <= w.cursor {
		return
	}
	w.cursor = max(w.cursor, index-1)
	w.pending = true
	w.signal()
}

func (w *watcher) fail(err error) {
	if w.err == nil {
		w.err = err
	}
	if w.cancelRead != nil {
		w.cancelRead()
	}
	w.signal()
}

func (w *watcher) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}
