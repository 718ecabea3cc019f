package client_test

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// A result that the node writes to an open stream replaces the webhook, so a stream must not outlive its reader.
func TestStreamHangsUpAsSoonAsItsCallerLeaves(t *testing.T) {
	for name, leave := range map[string]func(*testing.T, *client.Client){
		"Watch": func(t *testing.T, c *client.Client) {
			for range c.Watch(t.Context(), "job", "") {
				synctest.Wait()
				break
			}
		},
		"Proxy": func(t *testing.T, c *client.Client) {
			p, err := c.Proxy(t.Context(), client.Submission{})
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if err := p.Close(); err != nil {
				t.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var gone atomic.Bool
				node := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					stream(queued)(w, r)
					w.(http.Flusher).Flush()
					<-r.Context().Done()
					gone.Store(true)
				}))
				leave(t, newClient(t, node.Client().Transport))
				if synctest.Wait(); !gone.Load() {
					t.Error("the node still has the stream")
				}
			})
		})
	}
}
