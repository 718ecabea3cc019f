// Package jobs_test tests stored jobs with whole nodes: intake, pacing, retries, results, webhooks, /proxy, crashes and full disks.
package jobs_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
