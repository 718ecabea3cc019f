package models_test

import (
	"net/http"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestRouteDoesNotRepeatTheVersionOfItsURL(t *testing.T) {
	for _, address := range []string{
		`url: "http://target.test/v1"`, `urls: ["http://target.test/v1/"]`, `backends: [{url: "http://target.test/v1", models: {a: b}}]`,
	} {
		fixture.PlayFile(t, "routes: {api: {"+address+"}}", func(t *testing.T, s *fixture.Stage) {
			s.Target.Answer(func(r nodetest.Request) nodetest.Reply { return nodetest.Text(r.Path) })
			for _, path := range []string{"/via/api/v1/chat/completions", "/via/api/chat/completions"} {
				s.StartViaRequest(http.MethodPost, path, `{"model":"a"}`).Want(t, 200, "/v1/chat/completions")
			}
		})
	}
}
