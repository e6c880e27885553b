package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/neogan74/konsul/client"
)

// memberHelp is for the commands that call findMember.
const memberHelp = "A token goes only to the addresses in --http-addr, so give those of all\n" +
	"members, or a name that resolves to them. Without a token, one is enough."

// findMember returns a client of one member. A token goes only to the addresses that the user has
// given. Outside the cluster's network, an advertised address may belong to another program, or
// bypass the user's tunnel. It may run concurrently. all must be from c.client, which has read the
// token.
func (c *connection) findMember(
	ctx context.Context, all *client.Client, clusterID string, p client.Peer,
) (*client.Client, error) {
	if t := c.token; t.Token == "" && t.TokenFile == "" && t.LoginRule == "" {
		node, err := advertisedMember(ctx, all.WithToken(""), clusterID, p)
		if err == nil {
			return node, nil
		}
		if node := givenMember(ctx, all, clusterID, p.ID); node != nil {
			return node, nil
		}
		return nil, err
	}
	if node := givenMember(ctx, all, clusterID, p.ID); node != nil {
		return node, nil
	}
	return nil, fmt.Errorf("it responds at no address in --http-addr, and the token goes to no other: "+
		"if it runs, add its address (it advertises %q)", p.APIAddress)
}

// advertisedMember returns a client for the address of a member, if that member responds there.
func advertisedMember(ctx context.Context, c *client.Client, clusterID string, p client.Peer) (*client.Client, error) {
	if p.APIAddress == "" {
		return nil, errors.New("it has not reported its API address yet: start it, and wait until it has joined")
	}
	node, err := c.Cluster().Node(p.APIAddress)
	if err != nil {
		return nil, err
	}
	found, err := isMember(ctx, node, clusterID, p.ID)
	if err == nil && !found {
		err = errors.New("another node responds at " + p.APIAddress)
	}
	return node, err
}

// givenMember returns a client for an address of c at which the member responds; nil if there is
// none. It asks all at once, so that a frozen node does not delay the others.
func givenMember(ctx context.Context, c *client.Client, clusterID, id string) *client.Client {
	nodes := c.Cluster().Nodes(ctx)
	var askers sync.WaitGroup
	defer askers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan *client.Client, len(nodes))
	for _, node := range nodes {
		askers.Go(func() {
			if leadsOnlyTo(ctx, node, clusterID, id) {
				results <- node
			} else {
				results <- nil
			}
		})
	}
	for range nodes {
		if node := <-results; node != nil {
			return node
		}
	}
	return nil
}

// leadsOnlyTo reports whether the member responds to several concurrent requests. A load balancer
// spreads them over its nodes, and would do the same with those of the command.
func leadsOnlyTo(ctx context.Context, node *client.Client, clusterID, id string) bool {
	found := make([]bool, 4)
	var askers sync.WaitGroup
	for i := range found {
		askers.Go(func() { found[i], _ = isMember(ctx, node, clusterID, id) })
	}
	askers.Wait()
	return !slices.Contains(found, false)
}

// isMember reports whether node is the member with these ids.
func isMember(ctx context.Context, node *client.Client, clusterID, id string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, client.DefaultTimeout)
	defer cancel()
	s, err := node.Cluster().Status(ctx)
	return err == nil && s.ClusterID == clusterID && s.NodeID == id, err
}
