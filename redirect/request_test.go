package redirect

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A result that the other region writes to an open stream replaces the webhook, so a stream must not outlive its reader.
func TestClosingAResponseHangsUpAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gone atomic.Bool
		remote := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/ready" {
				return
			}
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			gone.Store(true)
		}))
		rt, err := New(Config{
			Self: "ord", Provider: Static{{Name: "ams", URLs: []string{"http://ams-0"}}}, Pins: noPins{},
			WrapTransport: func(http.RoundTripper) http.RoundTripper { return remote.Client().Transport },
		})
		if err != nil {
			t.Fatal(err)
		}
		go rt.Run(t.Context())
		synctest.Sleep(2 * time.Second)
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://ams-0/stream", http.NoBody)
		resp, err := rt.do(req, nodeAddr{"ams", "http://ams-0"}, untilDown)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		_ = resp.Body.Close()
		if synctest.Wait(); !gone.Load() {
			t.Error("the other region still has the stream")
		}
	})
}
