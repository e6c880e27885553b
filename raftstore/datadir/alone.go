package datadir

import "time"

// BeganAlone returns when this node formed a cluster of its own from an empty directory. ok is
// false if it has not, or after Establish.
func (id *Identity) BeganAlone() (at time.Time, ok bool) {
	seconds := id.record().BeganAlone
	return time.Unix(seconds, 0), seconds != 0
}

// CalledBy returns the caller that SetCalledBy has recorded.
func (id *Identity) CalledBy() string { return id.record().CalledBy }

// SetCalledBy records that another cluster has a member at the address of this node, which began
// alone. After an error the change holds until the process ends.
func (id *Identity) SetCalledBy(caller string) error {
	return id.insist(func(rec *clusterRecord) { rec.CalledBy = caller })
}

// Establish records that an operator has chosen this node's data, whatever other clusters call it.
func (id *Identity) Establish() error {
	return id.update(func(rec *clusterRecord) { rec.BeganAlone, rec.CalledBy = 0, "" })
}
