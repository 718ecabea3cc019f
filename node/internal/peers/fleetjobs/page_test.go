package fleetjobs

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestPageEndsAfterItsBytes(t *testing.T) {
	var page Selection
	for i := range byte(5) {
		page.Jobs = append(page.Jobs, Selected{job.ID{9 - i}, Summary{IdempotentKey: strings.Repeat("k", 900_000)}})
	}
	if page.truncate(200); len(page.Jobs) != 2 || page.Next != (job.ID{8}) {
		t.Errorf("the page has %d jobs, and ends at %s", len(page.Jobs), page.Next)
	}
}
