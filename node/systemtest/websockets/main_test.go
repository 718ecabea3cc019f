// Package websockets_test tests the sessions of GET /websocket, and the plain WebSockets of named routes.
package websockets_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
