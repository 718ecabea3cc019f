package calls

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestMeasure(t *testing.T) {
	const (
		chunk  = `data: {"choices":[{"delta":{"content":"a"}}]}` + "\n\n"
		done   = "data: [DONE]\n\n"
		report = `{"choices":[{}],"usage":{"prompt_tokens":9,"completion_tokens":2,"prompt_tokens_details":{"cached_tokens":4}}}`
		start  = `data: {"type":"message_start","message":{"usage":` +
			`{"input_tokens":3,"cache_creation_input_tokens":2,"cache_read_input_tokens":4,"output_tokens":1}}}` + "\n\n"
		text = `data: {"type":"content_block_delta"}` + "\n\n"
		stop = `data: {"type":"message_delta","usage":{"output_tokens":2}}` + "\n\n" + `data: {"type":"message_stop"}` + "\n\n"
	)
	exact := Request{Input: 9, Cached: 4, Output: 2, Whole: true}
	for name, c := range map[string]struct {
		body      string
		runsModel bool
		want      Request
	}{
		"OpenAI":                 {report, true, exact},
		"OpenAI's stream":        {chunk + "data: " + report + "\n\n" + done, true, exact},
		"Anthropic's stream":     {start + text + stop, true, exact},
		"cut stream":             {start + strings.Repeat(text, 5), true, Request{Input: 9, Cached: 4, Output: 6, Estimated: true}},
		"stream without usage":   {strings.Repeat(chunk, 20) + done, true, Request{Input: 51, Output: 20, Estimated: true, Whole: true}},
		"document without usage": {`{"text":"one two six "}`, true, Request{Input: 51, Output: 4, Estimated: true, Whole: true}},
		"usage of zero":          {`{"usage":{"prompt_tokens":0}}`, true, Request{Input: 51, Output: 5, Estimated: true, Whole: true}},
		"error inside a 200":     {`{"error":{"message":"no"}}`, true, Request{Whole: true}},
		"another API":            {`{"id":1}`, false, Request{Whole: true}},
	} {
		header, streamed := http.Header{}, strings.HasPrefix(c.body, "data:")
		if streamed {
			header.Set("Content-Type", "text/event-stream")
		}
		body := llm.NewReader(io.NopCloser(strings.NewReader(c.body)), header, c.runsModel)
		_, _ = io.Copy(io.Discard, body)
		got := Measure(&job.Call{InputTokens: 50.5, MaxOutputTokens: 20}, body, time.Now(), c.runsModel)
		if c.want.FirstToken = got.FirstToken; got != c.want || (got.FirstToken > 0) != streamed {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestFailureOf(t *testing.T) {
	hungUp := &job.Attempt{Status: 200, Error: job.Cancelled}
	for _, c := range []struct {
		end  job.End
		last Request
		want string
	}{
		{job.End{Last: &job.Attempt{Status: 204}}, Request{}, ""},
		{job.End{Last: hungUp}, Request{Whole: true}, ""},
		{job.End{Last: hungUp}, Request{}, "cancelled"},
		{job.End{Last: &job.Attempt{Status: 200}}, Request{Whole: true, ErrorInBody: true}, "error_in_body"},
		{job.End{Last: &job.Attempt{Status: 400}}, Request{}, "error_status"},
		{job.End{Reason: job.ReasonNotExecuted}, Request{}, "not_executed"},
	} {
		if got := failureOf(&c.end, &c.last); got != c.want {
			t.Errorf("%+v, %+v: got %q, want %q", c.end.Last, c.last, got, c.want)
		}
	}
}

func TestLabelsAreBoundedAndIdleOnesMakeRoom(t *testing.T) {
	m, now := newMetrics(nil), time.Now()
	rest := m.seriesOf(labels{"llm", "typo", "a"}, false, now)
	if rest != m.series[labels{"llm", other, other}] {
		t.Error("a model that no backend has served got a label")
	}
	for i := range 2 * maxLabelSets {
		m.seriesOf(labels{"llm", "small", fmt.Sprint(i)}, true, now)
	}
	if len(m.series) != maxLabelSets {
		t.Errorf("got %d label sets", len(m.series))
	}
	if m.seriesOf(labels{"llm", "small", "new"}, true, now.Add(idleTime)) == rest || len(m.series) != 1 {
		t.Errorf("after an idle hour, there are %d label sets", len(m.series))
	}
}
