package pool

import (
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
)

// outageOf returns why none of a call's candidates takes calls, or None if one only lacks a slot or quota.
func outageOf(candidates []*member) waitreason.Reason {
	active := filter(candidates, isActive)
	switch {
	case allPaused(candidates):
		return waitreason.Paused
	case !slices.ContainsFunc(active, func(m *member) bool { return !m.health.down() }):
		return waitreason.TargetDown
	}
	return waitreason.None
}
