package compare

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
)

// connectGateway returns a client that sends single requests to the JSON gateway of these members.
func (e *etcd) connectGateway(addresses []string, options clientOptions) (Target, error) {
	t := &loadgen.HTTPTarget{API: loadgen.EtcdAPI, Connection: options.connection,
		Prefix: keyPrefix + e.padding, Stale: options.stale, TLS: e.tls}
	for _, address := range addresses {
		t.Addresses = append(t.Addresses, e.scheme()+address)
	}
	if e.tls == nil {
		return gatewayTarget{t}, nil
	}
	// Each client gets a new token, because an unused one expires after five minutes.
	var session struct{ Token string }
	user := map[string]string{"name": etcdUser, "password": etcdPassword}
	if err := e.call(context.Background(), e.leader, "auth/authenticate", user, &session); err != nil {
		return nil, fmt.Errorf("getting a token of %s: %w", e.name(), err)
	}
	t.Token = session.Token
	return gatewayTarget{t}, nil
}

// gatewayTarget has only the operations of the load generator.
type gatewayTarget struct{ *loadgen.HTTPTarget }

var errNeedsClient = errors.New("this measurement needs etcd's Go client: use the system etcd")

// Swap implements Target.
func (gatewayTarget) Swap(context.Context, uint64, uint64, []byte) (uint64, error) {
	return 0, errNeedsClient
}

// WatchKey implements Target.
func (gatewayTarget) WatchKey(context.Context, uint64, func(), func(int)) error {
	return errNeedsClient
}

// HoldLock implements Target.
func (gatewayTarget) HoldLock(context.Context, string, time.Duration) (func() bool, error) {
	return nil, errNeedsClient
}
