package dispatch

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// doWithHangUp sends a web request whose client hangs up once the handler runs. The handler then responds with status, or closes for 0.
func doWithHangUp(t *testing.T, http2 bool, status int) (Outcome, pace.Signal) {
	t.Helper()
	attempt := sink.New(nil, nil, nil)
	attempt.Transfer.Web = true
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		attempt.HangUp()
		<-r.Context().Done()
		if status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
	}))
	server.EnableHTTP2 = http2
	server.StartTLS()
	defer server.Close()
	client, err := egress.New(egress.Config{TLS: server.Client().Transport.(*http.Transport).TLSClientConfig})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	return New(Config{Client: client}).Do(t.Context(), Call{Method: "GET", URL: server.URL, Timeout: time.Minute, Sink: attempt})
}

func TestFailureAfterAHangUpIsACancellation(t *testing.T) {
	for name, c := range map[string]struct {
		http2      bool
		status     int
		unanswered bool
	}{
		"close":  {unanswered: true},
		"HTTP/2": {http2: true, status: 200, unanswered: true},
		"429":    {status: 429},
		"499":    {status: 499},
		"503":    {status: 503},
	} {
		out, sig := doWithHangUp(t, c.http2, c.status)
		if !out.Canceled() || errors.Is(out.Err, hangup.ErrUnanswered) != c.unanswered || sig != (pace.Signal{}) {
			t.Errorf("%s: got %+v and %+v", name, out, sig)
		}
	}
}

func TestSuccessAfterAHangUpIsAResponse(t *testing.T) {
	if out, sig := doWithHangUp(t, false, 200); out.Err != nil || sig.Status != 200 {
		t.Errorf("got %+v and %+v", out, sig)
	}
}
