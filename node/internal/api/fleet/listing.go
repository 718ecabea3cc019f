package fleet

import (
	"context"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/redirect"
)

// Listing is a redirect.Provider that keeps its last list. Unlike the router, it shows the unready nodes and the node's own region.
type Listing struct {
	Provider redirect.Provider
	last     atomic.Value // of []redirect.Region
}

// Regions implements redirect.Provider.
func (l *Listing) Regions(ctx context.Context) ([]redirect.Region, error) {
	regions, err := l.Provider.Regions(ctx)
	if err == nil {
		l.last.Store(regions)
	}
	return regions, err
}

// Last returns the last list, which the caller must not change.
func (l *Listing) Last() []redirect.Region {
	regions, _ := l.last.Load().([]redirect.Region)
	return regions
}
