package hostagent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/catalog"
	registrystate "github.com/neogan74/konsul/internal/registry"
)

// Network describes the addresses of the machine. With the zero value they never change.
type Network struct {
	// Addresses returns those of all interfaces, as net.InterfaceAddrs does.
	Addresses func() ([]net.Addr, error)
	// Choose returns a new address for the host; nil = the host must keep its address.
	Choose func(context.Context) (string, error)
}

// moveAfter is the time from the last renewal at an address until the host takes another one. The
// servers refuse that while the lease is valid, and until then the address may return.
const moveAfter = catalog.HostTTL + time.Second

var errAddressLost = errors.New("the machine has lost the address of the host")

// addressWatch follows the address of the host. Only the syncer calls its methods.
type addressWatch struct {
	network     Network
	connections connections
	current     string
	// seen is when the machine last had the current address. It stays zero for a name and for an
	// address behind NAT, whose loss the agent cannot notice.
	seen time.Time
	// assigned has the addresses of the machine.
	assigned map[netip.Addr]bool
}

func watchAddress(address string, network Network, log hclog.Logger) *addressWatch {
	w := &addressWatch{network: network, current: address}
	if network.Addresses == nil {
		return w
	}
	err := w.refresh()
	switch {
	case err != nil:
		log.Warn("listing the addresses of the machine failed, so a change goes unnoticed", "error", err)
	case w.has(address):
		w.seen = time.Now()
	case net.ParseIP(address) != nil:
		log.Warn("no interface has the address of the host: unless it is behind NAT, correct --advertise-addr",
			"address", address)
	}
	return w
}

// refresh reads the addresses of the machine, and closes the connections from the lost ones.
func (w *addressWatch) refresh() error {
	all, err := w.network.Addresses()
	if err != nil {
		return err
	}
	assigned := map[netip.Addr]bool{}
	for _, address := range all {
		assigned[ipOf(address)] = true
	}
	for ip := range w.assigned {
		if !assigned[ip] {
			w.connections.closeFrom(ip)
		}
	}
	w.assigned = assigned
	return nil
}

func (w *addressWatch) has(address string) bool {
	ip, err := netip.ParseAddr(address)
	return err == nil && w.assigned[ip.Unmap()]
}

// next returns the address for the next renewal. The host keeps its address while any interface has
// it, so a change of routes moves no host with several addresses. Error: errAddressLost.
func (w *addressWatch) next(ctx context.Context) (string, error) {
	if w.network.Addresses == nil {
		return w.current, nil
	}
	_ = w.refresh() // the previous list stays, so a lack of file descriptors ends no lease
	switch {
	case w.has(w.current):
		w.seen = time.Now()
		return w.current, nil
	case w.seen.IsZero():
		return w.current, nil
	case w.network.Choose == nil:
		return "", fmt.Errorf("%w, %s: restore it, or restart the agent with another --advertise-addr",
			errAddressLost, w.current)
	case time.Since(w.seen) < moveAfter:
		return "", fmt.Errorf("%w, %s: unless it returns, the host takes another one after its lease has expired",
			errAddressLost, w.current)
	}
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	address, err := w.network.Choose(ctx)
	if err != nil {
		return "", fmt.Errorf("%w, %s: finding another one: %w", errAddressLost, w.current, err)
	}
	if !net.ParseIP(address).IsGlobalUnicast() { // such as 169.254.0.1 after a failure of DHCP
		return "", fmt.Errorf("%w, %s, and other hosts cannot reach %s", errAddressLost, w.current, address)
	}
	w.current = address
	w.seen = time.Now()
	return address, nil
}

// followAddress gives the next renewal and the store the present address of the host. It returns an
// error while the host has none, so that the lease expires.
func (s *syncer) followAddress(ctx context.Context) error {
	address, err := s.address.next(ctx)
	if err != nil {
		// Lookups of tokens wait for a server unless the syncer's error says that none responds.
		_, failure := s.servers.WithToken(s.tokens.Load().Agent).Access(ctx)
		if unreachable(failure) {
			return fmt.Errorf("%w; %w", err, failure)
		}
		return err
	}
	if address == s.renewal.Address {
		return nil
	}
	s.log.Warn("the host has a new address", "old_address", s.renewal.Address, "address", address)
	stranded := s.store.move(address)
	if len(stranded) > 0 {
		s.log.Warn("instances name the old address themselves and keep it: register them again",
			"count", len(stranded), "first", stranded[0])
	}
	s.renewal.Address = address
	s.renewal.Version = 0
	return nil
}

// move gives a new address to the node, and to the instances without one of their own. It returns
// the ids of the instances whose own address is the old one. It need not save the file, because a
// start places all instances again.
func (s *store) move(address string) (stranded []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.state.Load()
	old := before.Node(s.node.Id)
	node := proto.CloneOf(old)
	node.Address = address
	d := before.Next()
	d.SetNode(node)
	for in := range before.InstancesOn(node.Id) {
		if in.InheritsAddress {
			moved := proto.CloneOf(in.Service)
			registrystate.Place(moved, node)
			d.SetInstance(moved)
		} else if in.Address == old.Address {
			stranded = append(stranded, in.Id)
		}
	}
	s.used = usageOf(s.records(d.State), *s.sources.Load())
	s.publish(d)
	return stranded
}
