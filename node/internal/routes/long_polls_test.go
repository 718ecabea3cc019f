package routes

import (
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

func TestPollIsKnownByItsURLOrItsEmptyResponse(t *testing.T) {
	const rows = `{"rows":[1,2],"errors":[]}`
	for _, c := range []struct {
		url, body string
		want      bool
	}{
		{"/socket.io/?EIO=4&transport=polling&sid=a", "2", true},
		{"/json/events?last_event_id=7", rows, true},
		{"/v1/kv/key?index=7&wait=30s", rows, true},
		{"/hub?id=a", "", true},
		{"/inbox?after=7", `{"messages": [], "next": 7}`, true},
		{"/inbox?after=7", `{"messages":[],"typing":[]}`, true},
		{"/inbox?after=7", `{"status":"timeout"}`, true},
		{"/report", `{"text":"` + strings.Repeat("x", 300) + `"}`, false},
		{"/report?since=2020-01-01", rows, false},
		{"/polls/7/results", rows, false},
		{"/events/7/attendees", "done", false},
	} {
		if got := looksLikePoll(c.url, &relay.Response{Body: []byte(c.body)}); got != c.want {
			t.Errorf("%s with the body %q: got %t", c.url, c.body, got)
		}
	}
}

func TestCompressedResponseIsAPollsIfItIsSmall(t *testing.T) {
	for size, want := range map[int]bool{22: true, 300: false} {
		resp := &relay.Response{Header: http.Header{"Content-Encoding": {"gzip"}}, Body: make([]byte, size)}
		if got := looksLikePoll("/inbox", resp); got != want {
			t.Errorf("%d bytes: got %t", size, got)
		}
	}
}
