package history

import (
	"context"
	"iter"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxAnnotationSteps is the distance in indexes from which a new search is cheaper than reading on.
const maxAnnotationSteps = 32

// annotationCursor reads the annotations of falling indexes. For neighboring indexes it is much
// faster than Reader.Annotation, which opens a state for each.
type annotationCursor struct {
	r Reader
	// complete is the index after which the log has all annotations.
	complete uint64
	// annotation is the last result. It applies down to the index from, which is 0 at first.
	annotation *record.Annotation
	from       uint64
	// next yields the older changes of the annotation; nil if no search is open.
	next func() (changelog.Change, error, bool)
	stop func()
}

func newAnnotationCursor(r Reader) annotationCursor {
	return annotationCursor{r: r, complete: r.h.oldest(&r.h.keys, changelog.Key(keys.AnnotationKey()))}
}

// at is Reader.Annotation. index must not be above that of the previous call.
func (l *annotationCursor) at(ctx context.Context, index uint64) (*record.Annotation, error) {
	if l.from > 0 && index >= l.from {
		return l.annotation, nil
	}
	annotation, from, err := l.find(ctx, index)
	if err == nil {
		l.annotation, l.from = annotation, from
	}
	return annotation, err
}

func (l *annotationCursor) find(
	ctx context.Context, index uint64,
) (annotation *record.Annotation, from uint64, err error) {
	if l.next == nil || index+maxAnnotationSteps < l.from {
		l.close()
		changes := l.r.h.keys.between(l.complete, index)
		l.next, l.stop = iter.Pull2(changes.Backward(ctx, changelog.Key(keys.AnnotationKey())))
	}
	for c, err, ok := l.next(); ok && err == nil; c, err, ok = l.next() {
		if c.Index <= index {
			annotation = new(record.Annotation)
			return annotation, c.Index, keys.DecodeRecord(c.After, annotation)
		}
	}
	// Where annotations are missing, the previous one in the log may belong to another entry.
	annotation, err = l.r.Annotation(index)
	return annotation, index, err
}

func (l *annotationCursor) close() {
	if l.next != nil {
		l.stop()
	}
}
