// Package batches_test tests the Files and Batches API with whole nodes.
package batches_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
