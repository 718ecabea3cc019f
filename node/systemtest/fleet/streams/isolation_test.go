package streams_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const responseID, itemID = "resp_0123456789abcdef0123", "msg_0123456789abcdef0123"

// respond serves OpenAI's Responses API. The response begins after 1 s, and its item after 3 s.
func respond(w http.ResponseWriter, r *http.Request) bool {
	if r.URL.Path != "/v1/responses" {
		return false
	}
	time.Sleep(time.Second)
	w.Header().Set("Content-Type", "text/event-stream")
	send := func(event string) {
		fmt.Fprint(w, "data: ", event, "\n\n")
		_ = http.NewResponseController(w).Flush()
		time.Sleep(gap)
	}
	send(`{"type":"response.created","response":{"id":"` + responseID + `","object":"response"}}`)
	for i := range 40 {
		if i == 20 {
			send(`{"type":"response.output_item.added","item":{"id":"` + itemID + `","type":"message"}}`)
		}
		send(`{"type":"response.output_text.delta","delta":"t"}`)
	}
	send(`{"type":"response.completed","response":{"usage":{"input_tokens":7,"output_tokens":40}}}`)
	return true
}

func TestObjectsInACarriedStreamBelongToItsUser(t *testing.T) {
	isolated := func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URLs: "http://gpu.test", MaxConcurrent: 4, IsolateUsers: new(true)}}
	}
	for _, death := range []time.Duration{0, time.Second / 2, 2 * time.Second} {
		t.Run(fmt.Sprint("owner dies after ", death), func(t *testing.T) {
			play(t, "static", func(t *testing.T, s *scene) {
				s.model.setIntercept(respond)
				ask := func(user, input string) *fixture.ViaCall {
					body := `{"model":"m","stream":true,` + input + `}`
					return s.post(s.Node, "/v1/responses", body, "X-Aqueduct-Token", "token-of-"+user, "Tokens", "0")
				}
				first := ask("ada", `"input":"hello"`)
				if death > 0 {
					time.Sleep(death)
					s.owner.Kill(nodetest.ProcessDeath)
				}
				first.Want(t, http.StatusOK, "response.completed")
				if _, _, r := s.model.state(); r.from != s.Node.Machine.Addr().String() {
					t.Errorf("the call came from %s", r.from)
				}
				for _, input := range []string{
					`"input":[{"type":"item_reference","id":"` + itemID + `"}]`, `"previous_response_id":"` + responseID + `"`,
				} {
					ask("bob", input).Want(t, http.StatusNotFound, "")
					ask("ada", input).Want(t, http.StatusOK, "response.completed")
				}
			}, isolated, fixture.RequiresToken, fixture.WithUserTokens)
		})
	}
}
