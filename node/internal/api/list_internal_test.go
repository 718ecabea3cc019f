package api

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestPageEndsAfterItsBytes(t *testing.T) {
	var page selection
	for i := range byte(5) {
		page.jobs = append(page.jobs, selected{job.ID{9 - i}, summary{IdempotentKey: strings.Repeat("k", 900_000)}})
	}
	if page.truncate(200); len(page.jobs) != 2 || page.next != (job.ID{8}) {
		t.Errorf("the page has %d jobs, and ends at %s", len(page.jobs), page.next)
	}
}
