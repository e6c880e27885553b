package admission

import (
	"maps"
	"sync"

	"golang.org/x/time/rate"

	"github.com/neogan74/konsul/internal/fair"
)

// rates limits the requests a second of each tenant. No limit covers a whole address or a whole
// token: the programs of a host share its address, and the hosts of a fleet may share a token, so
// one of them could use up the rate of all. It is safe for concurrent use.
type rates struct {
	limit int // 0 = none

	mu      sync.Mutex
	by      map[fair.Tenant]*rate.Limiter
	sweepAt int // the size of by at which idle tenants are removed
}

// fewTenants is the number of tenants below which idle ones are not worth removing.
const fewTenants = 1024

func newRates(limit int) *rates {
	return &rates{limit: limit, by: make(map[fair.Tenant]*rate.Limiter), sweepAt: fewTenants}
}

// allow counts a request, and reports whether it is within the tenant's rate.
func (r *rates) allow(t fair.Tenant) bool {
	if r.limit == 0 {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.by) >= r.sweepAt {
		r.forgetIdle()
	}
	if r.by[t] == nil {
		r.by[t] = rate.NewLimiter(rate.Limit(r.limit), r.limit)
	}
	return r.by[t].Allow()
}

// forgetIdle removes the tenants that do not differ from new ones. The caller holds mu.
func (r *rates) forgetIdle() {
	maps.DeleteFunc(r.by, func(_ fair.Tenant, l *rate.Limiter) bool { return l.Tokens() >= float64(r.limit) })
	r.sweepAt = max(fewTenants, 2*len(r.by))
}
