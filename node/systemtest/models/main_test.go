// Package models_test tests the calls of SDKs through named routes: models, quotas, API keys, backends, usage and resumed responses.
package models_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
