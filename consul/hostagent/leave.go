package hostagent

import (
	"context"
	"sync"
	"time"

	"github.com/neogan74/konsul/consul/hostapi"
	"github.com/neogan74/konsul/service/apierror"
)

// leaveTimeout leaves time to try a second server after one that hangs.
const leaveTimeout = serverTimeout + 2*time.Second

// leaving is the state of Agent.Leave.
type leaving struct {
	// stopSyncer returns when the syncer sends no more requests.
	stopSyncer func()
	once       sync.Once
	err        error
	done       chan struct{}
}

// startSyncer runs the syncer until Leave or Close.
func (a *Agent) startSyncer() {
	ctx, cancel := context.WithCancel(a.running)
	stopped := make(chan struct{})
	a.leaving.done = make(chan struct{})
	a.leaving.stopSyncer = func() {
		cancel()
		<-stopped
	}
	a.wg.Go(func() {
		defer close(stopped)
		if err := a.syncer.run(ctx); err != nil {
			a.failed <- err
		}
	})
}

// Leave takes the host out of discovery and the registry, which ends its sessions. The data
// directory keeps the registrations for the next start. After an error, which Leave also logs, the
// lease expires as after a failure of the host. Further calls return the same result.
func (a *Agent) Leave() error {
	a.leaving.once.Do(func() {
		defer close(a.leaving.done)
		a.leaving.stopSyncer()
		err := a.syncer.leave(a.running)
		if err == nil {
			a.log.Info("the host has left", "node", a.store.node.Name)
			return
		}
		const effect = "the agent stops, and the host leaves discovery when its lease expires; " +
			"PUT /v1/catalog/deregister removes it from the catalog"
		a.log.Error("the servers have not confirmed the leave", "error", err, "effect", effect)
		a.leaving.err = apierror.New("shutting_down", "the servers have not confirmed the leave: %v: %s", err, effect)
	})
	return a.leaving.err
}

// Left returns a channel that is closed after Leave. The caller must then close the agent.
func (a *Agent) Left() <-chan struct{} { return a.leaving.done }

// leave tells the servers that the host leaves. run must have returned.
func (s *syncer) leave(ctx context.Context) error {
	defer s.servers.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	host := hostapi.HostLeave{ID: s.renewal.ID, Address: s.renewal.Address}
	return s.servers.WithToken(s.tokens.Load().Agent).LeaveHost(ctx, s.store.node.Name, host)
}
