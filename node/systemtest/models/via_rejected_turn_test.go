package models_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestConversationKeepsItsAPIKeyAfterARejection(t *testing.T) {
	for rejectedTurn := range 3 {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			var requests atomic.Int64
			for _, host := range []string{"a.test", "b.test"} {
				startModelServer(s, host, time.Second, func(nodetest.Request) (nodetest.Reply, bool) {
					if int(requests.Add(1)) == rejectedTurn+1 {
						return nodetest.Status(429).With("Retry-After", "1"), true
					}
					return nodetest.Status(200), false
				})
			}
			time.Sleep(time.Second) // the node finds that the backends have started
			var backend string
			for turn := range 5 {
				body := chatOf(1, 1+turn, 10, `"system":"`+strings.Repeat("the ", 41_000)+`",`)
				backend = s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", body).Want(t, 200, backend).Body
			}
		}, twoKeys())
	}
}
