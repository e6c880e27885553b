package admission

import "sync/atomic"

// requests counts the requests in progress and those that wait, for the node and for each client.
// It is safe for concurrent use.
type requests struct {
	maxInFlight, maxWaiting int64
	inFlight, waiting       atomic.Int64
	clients                 *clients
}

func newRequests(cfg Config) *requests {
	return &requests{maxInFlight: int64(cfg.MaxInFlight), maxWaiting: int64(cfg.MaxWaiting), clients: newClients(cfg)}
}

// counted says for which limits a request in progress counts.
type counted struct {
	inFlight       bool
	address, token clientID // zero = it does not count for one
}

// begin counts a request in progress, also for its client's address. Call end also after an error.
func (rs *requests) begin(r *counted, address clientID) error {
	r.inFlight = true
	if rs.inFlight.Add(1) > rs.maxInFlight {
		return errTooManyRequests
	}
	return rs.beginFor(&r.address, address)
}

// beginForToken counts a request that is in progress for its token, too.
func (rs *requests) beginForToken(r *counted, token clientID) error {
	if !r.inFlight {
		return nil
	}
	return rs.beginFor(&r.token, token)
}

// beginFor counts the request for a client, if there is one, and notes it in client.
func (rs *requests) beginFor(client *clientID, id clientID) error {
	if id == (clientID{}) {
		return nil
	}
	if err := rs.clients.begin(id); err != nil {
		return err
	}
	*client = id
	return nil
}

// end undoes begin and beginForToken. It does nothing for a request that does not count.
func (rs *requests) end(r *counted) {
	if !r.inFlight {
		return
	}
	rs.inFlight.Add(-1)
	for _, id := range [...]clientID{r.address, r.token} {
		if id != (clientID{}) {
			rs.clients.end(id)
		}
	}
	*r = counted{}
}

// wait counts a watch or a waiting read, also for its address and, if it has one, for its token.
// Call done when it ends.
func (rs *requests) wait(address, token clientID) (done func(), err error) {
	if rs.waiting.Add(1) > rs.maxWaiting {
		rs.waiting.Add(-1)
		return nil, errTooManyWaiting
	}
	done = func() { rs.waiting.Add(-1) }
	for _, id := range [...]clientID{address, token} {
		if id == (clientID{}) {
			continue
		}
		one, err := rs.clients.wait(id)
		if err != nil {
			done()
			return nil, err
		}
		others := done
		done = func() { one(); others() }
	}
	return done, nil
}
