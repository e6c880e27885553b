package consul

// statusLeader is GET /v1/status/leader. It reads what this node knows, so it also works without a leader.
func (c *call) statusLeader() error {
	_, addr, _ := c.Node().Leader()
	c.describe(c.Node().Published())
	return c.reply(addr)
}

// statusPeers is GET /v1/status/peers.
func (c *call) statusPeers() error {
	addrs := []string{}
	for _, p := range c.Cluster().Peers(c.HTTP().Context()) {
		addrs = append(addrs, p.Address)
	}
	c.describe(c.Node().Published())
	return c.reply(addrs)
}
