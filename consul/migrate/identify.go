package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// A copy takes a missing key or instance for a deleted one. The checks in this file find the other
// reasons why it can be missing: a lost token, another Consul, and a Consul that has lost its data.

// anonymousAccessor is the id of the token that Consul uses for requests without one.
const anonymousAccessor = "00000000-0000-0000-0000-000000000002"

// startAgain is the advice for a state file that does not belong to the source.
const startAgain = "check the address, " +
	"or choose a new state file and add --on-conflict skip to keep the keys that have changed here"

// origin describes the Consul that a pass reads.
type origin struct {
	hasACL bool
	// datacenter and servers are empty if the token may not read the servers. Consul has no id of
	// its cluster, so the ids of its servers stand for one.
	datacenter string
	servers    []string
}

// identify returns an error unless the source has a token if it needs one, and has one of the
// servers of the last pass.
func (s *Source) identify(ctx context.Context, lastServers []string) (o origin, err error) {
	o.hasACL, err = s.requireToken(ctx)
	if err != nil {
		return o, err
	}
	var servers []struct{ ID, Datacenter string }
	probe := s.probe()
	err = probe.getJSON(ctx, "/v1/catalog/service/"+serverService, &servers)
	if err != nil && !errors.Is(err, errNotFound) {
		return o, fmt.Errorf("listing the servers of Consul: %w", err)
	}
	isSame := len(lastServers) == 0
	for _, server := range servers {
		o.datacenter = server.Datacenter
		o.servers = append(o.servers, server.ID)
		isSame = isSame || slices.Contains(lastServers, server.ID)
	}
	switch {
	case isSame:
		return o, nil
	case probe.filtered:
		return o, fmt.Errorf("the token may not read the servers of Consul, as that of the last import could; %s",
			s.Advice)
	}
	return o, fmt.Errorf("%w: it belongs to a copy from another Consul, which had none of the servers of %s; %s",
		ErrState, s.Address.Host, startAgain)
}

// requireToken reports whether Consul has ACLs, and returns an error if the source then has no
// token. Consul filters the lists for such a request without saying so. The default token of an
// agent is no substitute, because it changes with the agent.
func (s *Source) requireToken(ctx context.Context) (hasACL bool, err error) {
	var self struct{ AccessorID string }
	probe := s.probe()
	err = probe.getJSON(ctx, "/v1/acl/token/self", &self)
	isDenied := probe.status == http.StatusForbidden || probe.status == http.StatusUnauthorized
	switch {
	case err == nil:
	case strings.Contains(err.Error(), "ACL support disabled"):
		return false, nil
	case probe.status == http.StatusNotFound:
		// Consul sends the header also if its ACLs are off, so it is only the second choice.
		if probe.header.Get("X-Consul-Default-Acl-Policy") != "deny" {
			return false, nil
		}
	case !isDenied || s.Token != "":
		return false, err
	}
	if s.Token == "" || self.AccessorID == anonymousAccessor {
		return true, fmt.Errorf("%s at %s has ACLs, and hides its data from a request without a token; %s",
			s.Name, s.Address.Host, s.Advice)
	}
	return true, nil
}

// requireIndex returns an error if the read that has missed a key is from a state before index. A
// transaction has no index, so that of the list stands for it. A lower one proves no loss, because
// the index of a prefix falls when Consul forgets its deleted keys.
func (s *Source) requireIndex(index uint64) error {
	switch now := indexOf(s.header); {
	case s.status == http.StatusNotFound && now < index:
		return fmt.Errorf("its keys are at index %d, and were at %d before, "+
			"so it is another Consul or has lost data; %s", now, index, startAgain)
	case s.status != http.StatusNotFound && s.listIndex < index:
		return refusedError{errors.New("the list of keys is older than the copy")}
	}
	return nil
}
