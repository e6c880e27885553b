package history

import (
	"context"
	"iter"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxLabelSteps is the distance in indexes from which a new search is cheaper than reading on.
const maxLabelSteps = 32

// labelCursor reads the labels of falling indexes. For neighboring indexes it is much faster than
// Reader.Label, which opens a state for each.
type labelCursor struct {
	r Reader
	// complete is the index after which the log has all labels.
	complete uint64
	// label is the last result. It applies down to the index from, which is 0 at first.
	label *record.Label
	from  uint64
	// next yields the older changes of the label; nil if no search is open.
	next func() (changelog.Change, error, bool)
	stop func()
}

func newLabelCursor(r Reader) labelCursor {
	return labelCursor{r: r, complete: r.h.oldest(&r.h.keys, changelog.Key(keys.LabelKey()))}
}

// at is Reader.Label. index must not be above that of the previous call.
func (l *labelCursor) at(ctx context.Context, index uint64) (*record.Label, error) {
	if l.from > 0 && index >= l.from {
		return l.label, nil
	}
	label, from, err := l.find(ctx, index)
	if err == nil {
		l.label, l.from = label, from
	}
	return label, err
}

func (l *labelCursor) find(ctx context.Context, index uint64) (label *record.Label, from uint64, err error) {
	if l.next == nil || index+maxLabelSteps < l.from {
		l.close()
		changes := l.r.h.keys.between(l.complete, index)
		l.next, l.stop = iter.Pull2(changes.Backward(ctx, changelog.Key(keys.LabelKey())))
	}
	for c, err, ok := l.next(); ok && err == nil; c, err, ok = l.next() {
		if c.Index <= index {
			label = new(record.Label)
			return label, c.Index, keys.DecodeRecord(c.After, label)
		}
	}
	// Where labels are missing, the previous one in the log may belong to another entry.
	label, err = l.r.Label(index)
	return label, index, err
}

func (l *labelCursor) close() {
	if l.next != nil {
		l.stop()
	}
}
