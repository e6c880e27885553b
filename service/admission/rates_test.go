package admission

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// Tenants that are gone take no memory, however many there were.
func TestIdleTenantsAreForgotten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRates(10)
		for i := range 10 * fewTenants {
			require.True(t, r.allow(fair.Tenant{Member: strconv.Itoa(i)}))
			time.Sleep(time.Millisecond)
		}
		require.LessOrEqual(t, len(r.by), fewTenants)
	})
}
