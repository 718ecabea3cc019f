package membership

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// announcingAdopter calls HandoffConfig.Announce before it stores unfinished work.
type announcingAdopter struct {
	handoff.Adopter
	announce func(context.Context, []store.Handed)
}

func (a announcingAdopter) Adopt(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	a.announce(ctx, work)
	return a.Adopter.Adopt(ctx, work)
}

// announcingImporter calls HandoffConfig.Announce before it stores finished jobs.
type announcingImporter struct {
	handoff.Importer
	announce func(context.Context, []store.Handed)
}

func (a announcingImporter) Import(ctx context.Context, copies []store.Handed) (int, error) {
	a.announce(ctx, copies)
	return a.Importer.Import(ctx, copies)
}
