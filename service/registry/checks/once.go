package checks

import (
	"context"
	"strconv"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
)

const (
	// onceTime bounds a call of Once.Succeed. A write waits for it, and is dropped after 10 s.
	onceTime = 2 * time.Second
	// onceSlots bounds the concurrent runs of a Once, and with them its memory and connections.
	onceSlots = 16
)

// Once runs checks for a request, and stores no result. It is safe for concurrent use.
type Once struct {
	slots *fair.Pool
	probe func(ctx context.Context, c *record.Check) result
}

// NewOnce returns a Once. It starts no goroutine.
func NewOnce() *Once { return &Once{slots: fair.NewPool(onceSlots), probe: newProber().run} }

// Succeed reports whether each of these active checks passes or warns now, within onceTime in all.
func (o *Once) Succeed(ctx context.Context, checks []*record.Check) bool {
	ctx, cancel := context.WithTimeout(ctx, onceTime)
	defer cancel()
	for _, c := range checks {
		if !o.succeeds(ctx, c) {
			return false
		}
	}
	return true
}

func (o *Once) succeeds(ctx context.Context, c *record.Check) bool {
	slot := &fair.Reservation{Tenant: fair.Tenant{Group: strconv.FormatUint(c.Registrant, 36)}}
	if o.slots.Wait(ctx, slot) != nil {
		return false
	}
	defer o.slots.Release(slot)
	status := o.probe(ctx, c).status
	return status == record.Status_PASSING || status == record.Status_WARNING
}
