package v1

// statusLeader is GET /v1/status/leader. It reads this node's state, so it also works without a
// leader.
func (c *call) statusLeader() error {
	c.describe(c.surface.svc.Published())
	return c.reply(c.surface.svc.Leader().Address)
}

// statusPeers is GET /v1/status/peers.
func (c *call) statusPeers() error {
	c.describe(c.surface.svc.Published())
	return c.reply(append([]string{}, c.surface.svc.Admin.MemberAddresses()...))
}
