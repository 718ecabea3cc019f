package carry

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// dialect describes a model's stream. %d in token stands for its number.
type dialect struct {
	contentType, frame string
	first              []string
	token              string
	last               []string
	elides             bool
}

const sse = "text/event-stream"

var dialects = map[string]dialect{
	"chat": {
		sse, "data: %s\n\n", []string{`{"choices":[{"delta":{"role":"assistant"}}]}`},
		`{"choices":[{"delta":{"content":"%d"},"finish_reason":null}],"usage":null}`,
		[]string{`{"choices":[{"finish_reason":"stop"}]}`, `{"usage":{"prompt_tokens":9,"completion_tokens":2}}`, "[DONE]"}, true,
	},
	"chat without usage": {
		sse, "data:%s\r\n\r\n", nil, `{"choices":[{"delta":{"content":"%d"}}]}`, []string{"[DONE]"}, true,
	},
	"Anthropic": {
		sse, "event: e\ndata: %s\n\n", []string{`{"type":"message_start","message":{"usage":{"input_tokens":25}}}`},
		`{"type":"content_block_delta","delta":{"text":"%d"}}`,
		[]string{`{"usage":{"output_tokens":15}}`, `{"type":"ping"}`, `{"type":"ping"}`, `{"type":"message_stop"}`}, true,
	},
	"usage in each event": {
		sse, "data: %s\r\n\r\n", nil, `{"candidates":[{}],"usageMetadata":{"candidatesTokenCount":%d}}`,
		[]string{`{"candidates":[{"finishReason":"STOP"}]}`}, false,
	},
	"Ollama": {
		"application/x-ndjson", "%s\n", nil, `{"response":"%d","done":false}`,
		[]string{`{"done":true,"prompt_eval_count":26,"eval_count":259}`}, true,
	},
	"TGI": {
		sse, "data:%s\n\n", nil, `{"token":{"text":"%d"}}`, []string{`{"details":{"generated_tokens":2,"input_length":5}}`}, true,
	},
}

// generate returns the pieces in which a stream arrives. It may report an error, or lack its end.
func (d dialect) generate(r *rand.Rand) (pieces []string) {
	events := slices.Clone(d.first)
	for i := range r.IntN(200) {
		events = append(events, fmt.Sprintf(d.token, i))
	}
	events = append(events, d.last...)
	switch r.IntN(4) {
	case 0:
		events = slices.Insert(events, r.IntN(len(events)), `{"error":{"message":"down"}}`)
	case 1:
		events = events[:r.IntN(len(events))]
	}
	rest := ""
	for _, e := range events {
		rest += fmt.Sprintf(d.frame, e)
		switch r.IntN(10) {
		case 0: // it arrives with the next one
		case 1:
			cut := 1 + r.IntN(len(rest))
			pieces, rest = append(pieces, rest[:cut]), rest[cut:]
		default:
			pieces, rest = append(pieces, rest), ""
		}
	}
	return append(pieces, rest)
}

// reported returns the body that an owner reads from the reports of a stream.
func reported(t *testing.T, h http.Header, pieces []string, whole bool) []byte {
	var readers []io.Reader
	for _, p := range pieces {
		readers = append(readers, strings.NewReader(p))
	}
	w := httptest.NewRecorder()
	st := &stream{order: &order{Whole: whole}, reporter: newReporter(w, 0), accepted: true}
	st.events = llm.NewReader(io.NopCloser(io.MultiReader(readers...)), h, true)
	st.reporter.begin(&http.Response{StatusCode: http.StatusOK, Header: h}, true, true)
	_ = st.readBody(func() {}) // the body cannot fail
	st.reporter.end(lastReport(nil))
	body, err := io.ReadAll(&exchange{reports: io.NopCloser(w.Body), decoder: decoding.NewDecoder(w.Body)})
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// findings returns all that an owner takes from a body.
func findings(h http.Header, body []byte) string {
	r := llm.NewReader(io.NopCloser(bytes.NewReader(body)), h, true)
	_, _ = io.Copy(io.Discard, r) // the body cannot fail
	tokens := calls.Measure(&job.Call{InputTokens: 3}, r, time.Now(), true)
	tokens.FirstToken = 0
	return fmt.Sprintf("%+v, %d events, verdict %q", tokens, r.Events(), r.Verdict("/v1/chat/completions"))
}

func TestOwnerFindsTheSameInReportsAsInTheStream(t *testing.T) {
	for name, d := range dialects {
		t.Run(name, func(t *testing.T) {
			h, seed := http.Header{"Content-Type": {d.contentType}}, rand.Uint64()
			r, sent, kept := rand.New(rand.NewPCG(seed, 0)), 0, 0
			for range 200 {
				pieces := d.generate(r)
				body, lean := []byte(strings.Join(pieces, "")), reported(t, h, pieces, false)
				if got, want := findings(h, lean), findings(h, body); got != want {
					t.Fatalf("seed %d: the owner finds %s; want %s\n%s", seed, got, want, lean)
				}
				if whole := reported(t, h, pieces, true); !bytes.Equal(whole, body) {
					t.Fatalf("seed %d: the whole reports have %s", seed, whole)
				}
				sent, kept = sent+len(body), kept+len(lean)
			}
			if d.elides && kept > sent*4/5 {
				t.Errorf("seed %d: the reports have %d of %d bytes", seed, kept, sent)
			}
		})
	}
}
