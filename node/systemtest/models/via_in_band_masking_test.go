package models_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestBackendKeyIsMaskedInARejectionInsideA200(t *testing.T) {
	const apiKey = "sk-of-the-backend"
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		s.Target.Reply(nodetest.Status(200).Body(`{"error":{"code":429,"message":"Rate limit reached for ` + apiKey + `"}}`))
		s.AskModel("m").Want(t, http.StatusTooManyRequests, "reached for "+strings.Repeat("*", len(apiKey)))
	}, fixture.KeyedRoute(func(b *node.Backend) { b.APIKey = apiKey }))
}
