// Package fleet_test tests clusters and regions: owners, forwarding, handoffs, shared limits, redirects and the control plane.
package fleet_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
