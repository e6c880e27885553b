package checks

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestOnceNeedsAllChecksToSucceed(t *testing.T) {
	o := &Once{
		slots: fair.NewPool(1),
		probe: func(_ context.Context, c *record.Check) result { return result{status: c.Status} },
	}
	for last, want := range map[record.Status]bool{
		record.Status_PASSING: true, record.Status_WARNING: true, record.Status_CRITICAL: false, unknown: false,
	} {
		assert.Equal(t, want, o.Succeed(t.Context(), []*record.Check{{Status: record.Status_PASSING}, {Status: last}}))
	}
}

func TestOnceIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var runs atomic.Int64
		o := &Once{slots: fair.NewPool(onceSlots), probe: func(ctx context.Context, _ *record.Check) result {
			runs.Add(1)
			<-ctx.Done()
			return critical("no response")
		}}
		began := time.Now()
		var wg sync.WaitGroup
		for range 3 * onceSlots {
			wg.Go(func() { assert.False(t, o.Succeed(t.Context(), []*record.Check{{}})) })
		}
		synctest.Wait()
		assert.EqualValues(t, onceSlots, runs.Load())
		wg.Wait()
		assert.Equal(t, onceTime, time.Since(began))
	})
}
