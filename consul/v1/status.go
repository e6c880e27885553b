package v1

// statusLeader is GET /v1/status/leader. It reads this node's state, so it also works without a
// leader.
func (c serverCall) statusLeader() error {
	c.describe(c.svc.Published())
	return c.reply(c.svc.Leader().Address)
}

// statusPeers is GET /v1/status/peers.
func (c serverCall) statusPeers() error {
	c.describe(c.svc.Published())
	return c.reply(append([]string{}, c.svc.Admin.MemberAddresses()...))
}
