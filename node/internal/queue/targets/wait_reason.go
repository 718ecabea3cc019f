package targets

import "github.com/aquifer-fleet/aquifer/internal/wire/waitreason"

// HoldReason returns why Held reports true for a host.
func (p *Policy) HoldReason(host string) waitreason.Reason {
	switch p.poolHold(host) {
	case poolEmpty:
		return waitreason.PoolEmpty
	case poolRetryAfter:
		return waitreason.RetryAfter
	default:
		return waitreason.Paused
	}
}
