// Package storage_test tests that the data of every release still opens, and whole nodes on SQLite.
package storage_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
