package changelog

import (
	"context"
	"errors"
	"slices"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// The omissions of a segment may take a small part of the log's limit, within these bounds in
// bytes.
const (
	omissionsPerSize = 512
	minOmissionBytes = 1 << 10
	maxOmissionBytes = 32 << 10
)

// rewrite replaces sealed, adjacent segments by one without the dropped changes. Unless sh is nil,
// it also omits the changes that exceed their shares. The caller holds mu.
func (l *Log) rewrite(sh *shares, old ...*segment) error { return l.replace(old, sh, sh != nil) }

// restoreValues is rewrite for a segment that keeps its changes, and gets their omitted values.
func (l *Log) restoreValues(s *segment) error { return l.replace([]*segment{s}, nil, true) }

// replace is rewrite. With restore, the remaining changes get their omitted values.
func (l *Log) replace(old []*segment, sh *shares, restore bool) error {
	rewrites := 0
	for _, s := range old {
		rewrites = max(rewrites, s.rewrites+1)
	}
	w, err := l.newRewriter(old[0].from, rewrites)
	if err != nil {
		return err
	}
	w.out.restored = restore
	if sh != nil {
		w.shares = sh
		w.out.losses.limit = l.limits.Size()
	}
	if err := w.copyAll(old); err != nil {
		return errors.Join(err, w.out.remove())
	}
	failpoint.Hit("history.rewrite-renamed")
	l.insert(w.out)
	return l.removeIf(func(s *segment) bool { return slices.Contains(old, s) })
}

// rewriter copies changes into a new segment, and records those that it omits.
type rewriter struct {
	out      *segment
	unwanted drops
	// lastDrop is the log's LastDrop before unwanted was read.
	lastDrop uint64
	shares   *shares // nil if all groups stay
	// omitted has the index of the last omitted change of each key.
	omitted       map[string]uint64
	omissionBytes int
	// lastKept is the index of the last change that stays, besides annotations. needsAnnotation is
	// set until a later annotation has stayed too.
	lastKept        uint64
	needsAnnotation bool
}

// newRewriter begins a temporary segment. The caller holds mu.
func (l *Log) newRewriter(from Position, rewrites int) (*rewriter, error) {
	out, err := l.createSegment(from, rewrites)
	return &rewriter{
		out:           out,
		lastDrop:      l.LastDrop(),
		unwanted:      l.unwantedSince(from),
		omitted:       map[string]uint64{},
		omissionBytes: int(min(max(l.limits.Size()/omissionsPerSize, minOmissionBytes), maxOmissionBytes)),
		// The previous segment may end with a change that needs an annotation of this one.
		lastKept:        from.previousIndex(),
		needsAnnotation: true,
	}, err
}

// copyAll copies segments, and makes the result durable.
func (w *rewriter) copyAll(old []*segment) error {
	for _, s := range old {
		if err := w.copy(s); err != nil {
			return err
		}
	}
	if err := w.seal(); err != nil {
		return err
	}
	failpoint.Hit("history.rewrite-written")
	return w.out.sync()
}

func (w *rewriter) copy(s *segment) (err error) {
	p := part{s, s.from, s.to}
	w.inherit(p.losses())
	_, readErr := p.walk(context.Background(), Filter{uncached: true}, false, func(c *Change) bool {
		if w.shares == nil || c.Kind.IsAnnotation() {
			err = w.add(c)
		} else {
			err = w.addWithinShare(s, c)
		}
		return err == nil
	})
	w.out.setEnd(s.to, s.time)
	return errors.Join(readErr, err)
}

// inherit records what the source of the changes lacks already.
func (w *rewriter) inherit(source losses) {
	own := &w.out.losses
	if source.thinned() && (!own.thinned() || source.limit < own.limit) {
		own.limit = source.limit
	}
	own.addQuiet(source.lastQuiet, source.lastQuietPath)
	own.omissions = append(own.omissions, source.omissions...)
}

// addWithinShare is add, unless the group of the change in segment s exceeds its share.
func (w *rewriter) addWithinShare(s *segment, c *Change) error {
	s.log.reclassify(c)
	own := groupOf(c)
	g := w.shares.find(s.usage.find(own))
	if !w.shares.excess[g] {
		return w.add(c)
	}
	w.omit(c)
	// A deleted prefix causes no warning, because a large one is only promised for Limits.Grace.
	if c.Kind == Fresh || c.Kind == Settled {
		w.out.losses.addQuiet(c.Index, own.author()+g.withoutAuthor().path)
	}
	return nil
}

// reclassify corrects the class of a change that has turned out to be noise.
func (l *Log) reclassify(c *Change) {
	if l.opts.HasBecomeNoise != nil && l.opts.HasBecomeNoise(c) {
		c.Kind, c.Evidence = Noise, nil
	}
}

// add copies a change, unless it is dropped or an annotation that nothing needs.
//
// A remaining change needs the annotation of its index and the next one. Entries can share an
// annotation, so an omitted entry may have written the one that applies. The next annotation then
// has it as its Before.
func (w *rewriter) add(c *Change) error {
	unneeded := c.Kind == Annotation && w.out.losses.thinned() && !w.needsAnnotation
	if unneeded || w.unwanted.cover(c.Key, c.Index) {
		w.omit(c)
		return nil
	}
	if !c.Kind.IsAnnotation() {
		w.lastKept = c.Index
	}
	w.needsAnnotation = c.Index == w.lastKept
	if c.Omitted > 0 && w.out.restored { // the key's next change may be thinned after this
		if whole := w.out.log.opts.WholeAfter(c); whole != nil {
			c.After, c.Omitted = whole, 0
		}
	}
	return w.out.add(c)
}

func (w *rewriter) omit(c *Change) {
	key := c.Key
	if _, isUsers := keys.UserKey(key); !isUsers {
		key = key[:c.Folder] // one range for all sessions is enough, and a hold has a key's name
	}
	w.omitted[string(key)] = c.Index
}

// seal completes the omissions, and seals the segment.
func (w *rewriter) seal() error {
	list := w.out.losses.omissions
	for key, index := range w.omitted {
		stored := []byte(key)
		_, isUsers := keys.UserKey(stored)
		list = append(list, keys.NewDeletion(stored, !isUsers, index))
	}
	list = keys.MergeDeletions(w.unwanted.conceal(list), w.omissionBytes)
	w.out.losses.omissions = joinOverlapping(list)
	w.out.losses.lastQuietPath = w.unwanted.concealPath(w.out.losses.lastQuietPath)
	return w.out.seal()
}
