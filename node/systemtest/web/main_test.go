// Package web_test tests a site's requests at a route's port: fairness, health checks, failover, uploads and the access log.
package web_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
