package peer

import "sync"

// Redirects has the addresses of nodes that are no longer at the address that callers have for
// them. DialNode uses them, with the same checks as for any address. A failed dial removes its
// redirect, so a node that returns to its former address is reached there. The zero value is empty.
type Redirects struct {
	to sync.Map // addresses by node id
}

// Set makes DialNode connect to addr for node id, whichever address the caller names.
func (r *Redirects) Set(id, addr string) { r.to.Store(id, addr) }

// Get returns the address of the redirect for node id. r may be nil.
func (r *Redirects) Get(id string) (addr string, ok bool) {
	if r == nil {
		return "", false
	}
	v, _ := r.to.Load(id)
	addr, ok = v.(string)
	return addr, ok
}

// DeleteFunc removes the redirects for which del returns true.
func (r *Redirects) DeleteFunc(del func(id, addr string) bool) {
	r.to.Range(func(id, addr any) bool {
		if del(id.(string), addr.(string)) {
			r.to.CompareAndDelete(id, addr)
		}
		return true
	})
}

// Redirects returns the redirects of the client's dialer; nil if it has none.
func (c *Client) Redirects() *Redirects { return c.dialer.Redirects }
