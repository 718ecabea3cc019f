package isolation

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/provider/objects"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/owners"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestCompressedBodyIsReadToItsEndOrRejected(t *testing.T) {
	var body bytes.Buffer
	w := gzip.NewWriter(&body)
	io.WriteString(w, strings.Repeat(" ", 200_000)+`{"previous_response_id":"r"}`)
	w.Close()
	g := &Guard{Owners: owners.NewTable(nil)}
	for limit, want := range map[int64]fault.Kind{100_000: fault.Invalid, 300_000: fault.NotFound} {
		q := &job.Request{Method: "POST", URL: "/responses", Body: body.Bytes(), Headers: []job.Header{{Name: "Content-Encoding", Value: "gzip"}}}
		if err := g.Admit(t.Context(), q, "", false, &contentcoding.Limiter{MaxBytes: limit}); !fault.Is(err, want) {
			t.Errorf("with a limit of %d bytes: got %v, want %v", limit, err, want)
		}
	}
}

func checkedJob(user string) *job.Job {
	j := &job.Job{Request: job.Request{UserID: user, Route: "llm", Method: "GET", Call: &job.Call{}}}
	mark.Set(&j.Request, mark.Checked, "/v1/responses")
	return j
}

func TestPromptMatchesOnlyThoseOfItsUser(t *testing.T) {
	firstBlock := func(user string) uint64 {
		return placement.NewPrompt(&checkedJob(user).Request, []byte(`{"prompt":"`+strings.Repeat("word ", 1000)+`"}`)).Prompt.Blocks[0]
	}
	if ada := firstBlock("ada"); ada != firstBlock("ada") || ada == firstBlock("bob") {
		t.Error("a prompt's hash does not depend on exactly its user")
	}
}

func TestSocketContinuesOnlyItsUsersResponses(t *testing.T) {
	g := &Guard{Owners: owners.NewTable(nil)}
	const finalBit = 0x80
	frameOf := func(flags byte, text string) string { return string([]byte{flags, byte(len(text))}) + text }
	message := frameOf(1, `{"previous_resp`) + frameOf(finalBit, `onse_id":"r"}`)
	for _, tt := range []struct{ user, fromProvider, toProvider, reason string }{
		{"ada", frameOf(finalBit|1, `{"response":{"id":"r"}}`), message, ""},
		{"bob", "", "", "not an object of this user"},
	} {
		var sent strings.Builder
		s := newSocket(g.Wrap(nil, checkedJob(tt.user)).(*attempt), struct {
			io.ReadCloser
			io.Writer
		}{io.NopCloser(iotest.OneByteReader(strings.NewReader(tt.fromProvider))), &sent})
		io.ReadAll(s)
		io.Copy(s, iotest.OneByteReader(strings.NewReader(message)))
		if last, _ := io.ReadAll(s); sent.String() != tt.toProvider || !strings.Contains(string(last), tt.reason) {
			t.Errorf("%s: the provider got %q, and the client %q", tt.user, sent.String(), last)
		}
	}
}

func TestNextTurnMayRepeatTheItemsOfAnUnstoredResponse(t *testing.T) {
	g, j := &Guard{Owners: owners.NewTable(nil)}, checkedJob("ada")
	mark.Set(&j.Request, mark.CheckedUnstored, "/v1/responses")
	g.Wrap(nil, j).(*attempt).record(t.Context(), objects.Ref{Kind: objects.Items, ID: "rs_1"})
	for _, tt := range []struct {
		user, body string
		allowed    bool
	}{
		{"ada", `{"input":[{"type":"reasoning","id":"rs_1","summary":[]}]}`, true},
		{"bob", `{"input":[{"type":"reasoning","id":"rs_1","summary":[]}]}`, false},
		{"bob", `{"input":[{"type":"reasoning","id":"rs_1","encrypted_content":"from bob"}]}`, true},
	} {
		q := &job.Request{UserID: tt.user, Route: "llm", Method: "POST", URL: "/responses", Body: []byte(tt.body)}
		if err := g.Admit(t.Context(), q, "", false, &contentcoding.Limiter{}); (err == nil) != tt.allowed {
			t.Errorf("%s sends %s: got the error %v", tt.user, tt.body, err)
		}
	}
}

func TestUsersWhoGotTheSameItemIDMayBothSendItBack(t *testing.T) {
	g := &Guard{Owners: owners.NewTable(nil)}
	for _, user := range []string{"ada", "bob"} {
		g.Wrap(nil, checkedJob(user)).(*attempt).record(t.Context(), objects.Ref{Kind: objects.Items, ID: "msg_7"})
	}
	for user, allowed := range map[string]bool{"ada": true, "bob": true, "cy": false} {
		q := &job.Request{UserID: user, Route: "llm", Method: "POST", URL: "/responses", Body: []byte(`{"input":[{"id":"msg_7","content":"Hi"}]}`)}
		if err := g.Admit(t.Context(), q, "", false, &contentcoding.Limiter{}); (err == nil) != allowed {
			t.Errorf("%s: got the error %v", user, err)
		}
	}
}
