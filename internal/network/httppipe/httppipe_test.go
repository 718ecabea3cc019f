package httppipe_test

import (
	"bufio"
	"io"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/aquifer-fleet/aquifer/internal/network/httppipe"
)

func TestCloseEndsAnUpgradedRequestThatReadsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := false
		conn := httppipe.Dial(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusSwitchingProtocols)
			upgraded, _, _ := http.NewResponseController(w).Hijack()
			defer upgraded.Close()
			<-r.Context().Done()
			ended = true
		}))
		io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
			t.Fatalf("got %v, %v", resp, err)
		}
		conn.Close()
		if synctest.Wait(); !ended {
			t.Error("the request's context has not ended")
		}
	})
}
