package sim

import (
	"context"
	"errors"
	"net"
	"time"
)

// errAbandoned is the error of a write that its client gave up while the node was paused.
var errAbandoned = errors.New("abandoned in the socket of a paused node")

// pauseWithAbandonedWrites pauses a node, sends it writes and closes their connections, as a proxy
// does after its timeout. The checker takes these writes for refused, so none may have an effect.
func (r *run) pauseWithAbandonedWrites(m *member) {
	if m.disturbed {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, 100*time.Millisecond)
	defer cancel()
	api, _ := m.Addrs()
	var conns []net.Conn
	for range 1 + r.rand.IntN(8) {
		if conn, err := r.world.Dial(ctx, "tcp", api); err == nil {
			conns = append(conns, conn)
		}
	}
	r.pause(m)
	c := r.newClient()
	for _, conn := range conns {
		ch := c.put(pick(c.rand, someKeys...), nil, 0)
		w := &write{identity: c.sign(&ch)}
		w.attempts = []*call{{request: ch.request, node: m.ID(), sent: r.now(), err: errAbandoned}}
		_ = ch.request.http(ctx, api).Write(conn) // a write that was not sent has no effect either
		_ = conn.Close()
		r.finish(w.attempts[0])
		r.history.addWrite(w)
	}
	time.Sleep(20 * time.Millisecond) // a node cannot tell a newer request from one that is still wanted
}
