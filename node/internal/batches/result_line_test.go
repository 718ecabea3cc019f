package batches

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const answer = `{"choices":[{"message":{"content":"hi"},"finish_reason":"stop"}],"usage":{"prompt_tokens":3,"completion_tokens":2}}`

func responded(status int, body string) job.State {
	return job.State{Status: job.Completed, Result: &job.Result{Status: status, ContentType: "application/json", Body: []byte(body)}}
}

func failedWith(reason string) job.State { return job.State{Status: job.Failed, Reason: reason} }

func countAll(t *testing.T, states ...job.State) progress {
	t.Helper()
	d := driverOn(new(fakeNode))
	for _, s := range states {
		if err := d.countResult(t.Context(), &result{endpoint: chatPath, state: s}); err != nil {
			t.Fatal(err)
		}
	}
	return d.progress
}

func TestVerdictOnAFailedLine(t *testing.T) {
	cancelledRetry := failedWith(job.ReasonCancelled)
	cancelledRetry.Result = &job.Result{Status: 429}
	for name, c := range map[string]struct {
		state job.State
		want  string
	}{
		"a redirect":            {responded(300, ""), "300"},
		"an error response":     {responded(400, "{}"), "400"},
		"cancelled after a 429": {cancelledRetry, batchwire.CodeCancelled},
		"past the deadline":     {failedWith(string(job.DeadlineExceeded)), batchwire.CodeExpired},
		"no time for a retry":   {failedWith(job.ReasonRetryWindow), batchwire.CodeExpired},
		"refused by the node":   {failedWith(reasonRefused + "bad"), "invalid_request"},
		"no response":           {job.State{Status: job.Failed, Attempts: []job.Attempt{{Error: job.Timeout}}}, string(job.Timeout)},
	} {
		p := countAll(t, c.state)
		if p.Failed != 1 || p.LastErrorKind != c.want || p.Overdue != (c.want == batchwire.CodeExpired) {
			t.Errorf("%s: %d failed as %q, overdue %t; want 1 as %q", name, p.Failed, p.LastErrorKind, p.Overdue, c.want)
		}
	}
}

func TestErrorInA200CompletesItsLineAndIsReported(t *testing.T) {
	p := countAll(t, responded(200, answer), responded(200, `{"error":{"message":"broken"}}`))
	if p.Completed != 2 || p.FailedResponses != 1 || !strings.Contains(p.LastError, "broken") {
		t.Errorf("%d completed, %d failed responses, last error %q", p.Completed, p.FailedResponses, p.LastError)
	}
}

func TestTokensOfLinesAddUp(t *testing.T) {
	if p := countAll(t, responded(200, answer), responded(200, answer)); p.InputTokens != 6 || p.OutputTokens != 4 {
		t.Errorf("%d input and %d output tokens, want 6 and 4", p.InputTokens, p.OutputTokens)
	}
}

func TestOnlyConsecutiveErrorsOfOneKindCountAsTheSame(t *testing.T) {
	denied := responded(401, "{}")
	for status, want := range map[int]int{401: 3, 500: 1, 200: 0} {
		if got := countAll(t, denied, denied, responded(status, answer)).SameErrors; got != want {
			t.Errorf("401, 401, %d: %d same errors, want %d", status, got, want)
		}
	}
}

func TestAnyBodyBecomesOneLineOfJSON(t *testing.T) {
	for body, want := range map[string]string{"{\r\n\"a\":1}\n": `{"a":1}`, "a \"b\"\n": `"a \"b\"\u000a"`, "\xff": "\"\uFFFD\"", "": `""`} {
		var line strings.Builder
		_, err := New(Config{}).writeResult(t.Context(), &line, &result{state: responded(200, body)})
		if err != nil || !strings.HasSuffix(line.String(), `"body":`+want+"}}\n") {
			t.Errorf("body %q: line %q, error %v; want the body %s", body, line.String(), err, want)
		}
	}
}
