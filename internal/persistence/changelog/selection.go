package changelog

// A rewrite keeps a bounded number of the Fresh changes in a group that would not fit among the
// quiet ones: minRescued, or a part of its bytes in the segment. That is enough for the settings
// beside a queue. A flood of new keys would be looked up and copied only to go a moment later.
const (
	minRescued      = 128
	bytesPerRescued = 64
)

// selection decides which changes of one segment stay when it is thinned.
type selection struct {
	source *segment
	// shares is the present division of the space, and forecast that of the quiet changes if all
	// Fresh ones joined them.
	shares, forecast shares
	groups           map[group]*verdict
}

// verdict says how a selection treats a group.
type verdict struct {
	exceeds, wouldExceed bool // by selection.shares and by selection.forecast
	// changesLeft and bytesLeft bound the rescue of Fresh changes.
	changesLeft, bytesLeft int64
}

func (sel *selection) verdictOf(c *Change) *verdict {
	g := sel.source.usage.find(groupOf(c))
	v := sel.groups[g]
	if v == nil {
		v = &verdict{exceeds: sel.shares.exceeds(sel.source, g), wouldExceed: sel.forecast.exceeds(sel.source, g)}
		v.changesLeft = minRescued
		v.bytesLeft = sel.source.usage[g] / bytesPerRescued
		sel.groups[g] = v
	}
	return v
}

// keeps corrects the class of a change, and reports whether the change stays.
func (sel *selection) keeps(c *Change) bool {
	hindsight := sel.source.log.opts.Hindsight
	v := sel.verdictOf(c)
	if v.exceeds && v.wouldExceed && v.changesLeft <= 0 && v.bytesLeft <= 0 {
		// It goes as the Lasting change that it probably is, so that the loss counts.
		c.Kind = Lasting
		c.Class = hindsight(c, true)
		return false
	}
	recorded := c.Class
	c.Class = hindsight(c, v.exceeds)
	switch {
	case c.Class == recorded, recorded.Kind.isQuiet():
		return !v.exceeds
	case c.Kind.isQuiet():
		v.changesLeft--
		v.bytesLeft -= int64(c.size())
		return true // it can go when the next division has counted it as quiet
	}
	// The segment's summary does not have the change in its new group.
	return !sel.shares.excess[sel.shares.usage.find(groupOf(c))]
}
