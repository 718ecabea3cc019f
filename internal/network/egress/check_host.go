package egress

// CheckHost returns a *BlockedError if the guard blocks host, which is a name or an IP address without a port. CheckHost makes
// no DNS lookup, so the guard can still block a name when the client connects.
func (c *Client) CheckHost(host string) error {
	_, _, err := c.dialer.guard.resolve(host)
	return err
}
