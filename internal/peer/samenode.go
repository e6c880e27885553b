package peer

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"strings"
)

// sameNodeQuestion, followed by a random text, replaces the cluster id in the hello of SameNodeAt.
const sameNodeQuestion = "twin? "

// questioner is the identity with which SameNodeAt dials.
type questioner struct {
	Identity
	question string
}

func (q questioner) ClusterID() string { return q.question }

// SameNodeAt reports whether another process with this node's id listens at addr. Then one of the
// two uses a copy of the other's data directory. The other process logs the call as an error. A
// listener refuses a caller with its own id. So a refusal shows a second process, unless this
// process called itself.
func (l *Listener) SameNodeAt(ctx context.Context, d *Dialer, addr string) bool {
	question := sameNodeQuestion + rand.Text()
	l.mu.Lock()
	l.asked[question] = false
	l.mu.Unlock()
	asker := *d
	asker.Identity = questioner{d.Identity, question}
	conn, _, err := asker.Dial(ctx, addr, KindRPC)
	if err == nil {
		_ = conn.Close()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	here := l.asked[question]
	delete(l.asked, question)
	return errors.Is(err, ErrSameNode) && !here
}

// noteSameNode checks whether a caller is a process that calls SameNodeAt.
func (l *Listener) noteSameNode(h hello, from net.Addr) {
	if h.nodeID != l.opts.Identity.NodeID() || !strings.HasPrefix(h.clusterID, sameNodeQuestion) {
		return
	}
	l.mu.Lock()
	_, own := l.asked[h.clusterID]
	if own {
		l.asked[h.clusterID] = true
	}
	l.mu.Unlock()
	if !own {
		l.log.Error("refused another process that runs on a copy of this node's data directory: "+
			"stop that process, or stop this node if that process replaces it",
			"node", h.nodeID, "from", from)
	}
}
