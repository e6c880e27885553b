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
	user, err := e.logIn(context.Background())
	if err != nil {
		return nil, err
	}
	t := &loadgen.HTTPTarget{API: loadgen.EtcdAPI, Connection: options.connection,
		Prefix: keyPrefix + e.padding, Stale: options.stale, TLS: user.tls, Token: user.token}
	for _, address := range addresses {
		t.Addresses = append(t.Addresses, e.scheme()+address)
	}
	return gatewayTarget{t}, nil
}

// logIn returns the credentials of the load's user. The token expires if it is unused for five
// minutes, so each client gets its own.
func (e *etcd) logIn(ctx context.Context) (access, error) {
	user := e.access
	if e.tls == nil {
		return user, nil
	}
	var session struct{ Token string }
	body := map[string]string{"name": etcdUser, "password": etcdPassword}
	if err := e.call(ctx, e.leader, "auth/authenticate", body, &session); err != nil {
		return access{}, fmt.Errorf("getting a token of %s: %w", e.name(), err)
	}
	user.token = session.Token
	return user, nil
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
