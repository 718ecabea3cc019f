package worker

import (
	"bytes"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// inputWeight is the work of an input token relative to an output token. A model reads its prompt in parallel.
const inputWeight = 0.05

// bodyMeter passes the body of a stream through, notes its first byte and counts its events. The number of events stands in for
// the number of tokens, which most streams do not report.
type bodyMeter struct {
	io.ReadCloser
	separator []byte // occurs once in each event
	firstByte time.Time
	events    int
}

// measure tells the queue what the head of a plain call's response shows, and is meterBody for any other call.
func (r *jobRun) measure(resp *http.Response) *bodyMeter {
	if call := r.Job.Request.Call; call != nil && call.Subject != 0 {
		r.turn.NoteCookies(resp.Header)
		return nil
	}
	return meterBody(resp)
}

// meterBody measures a stream. It returns nil for any other response.
func meterBody(resp *http.Response) *bodyMeter {
	m := &bodyMeter{ReadCloser: resp.Body}
	switch format := llm.FormatOf(resp.Header); {
	case resp.Body == http.NoBody, resp.Header.Get("Content-Encoding") != "":
		return nil
	case format == llm.SSE:
		m.separator = []byte("data:")
	case format == llm.JSONLines:
		m.separator = []byte("\n")
	default:
		return nil
	}
	resp.Body = m
	return m
}

// Read implements io.Reader.
func (m *bodyMeter) Read(p []byte) (int, error) {
	n, err := m.ReadCloser.Read(p)
	if n > 0 && m.firstByte.IsZero() {
		m.firstByte = time.Now()
	}
	m.events += bytes.Count(p[:n], m.separator)
	return n, err
}

// describeWork adds to sig what an adaptive concurrency limit learns from an attempt. stream may be nil.
func describeWork(sig *pace.Signal, out *dispatch.Outcome, usage pace.Usage, stream *bodyMeter) {
	sig.TimedOut = out.Class == job.Timeout
	sig.Served.Complete = out.Class == ""
	if stream != nil && !stream.firstByte.IsZero() {
		sig.Served.FirstByte, sig.Served.Tokens = max(stream.firstByte.Sub(out.StartedAt), 1), float64(stream.events)
	}
	if usage.Reported {
		sig.Served.Tokens = usage.Output + inputWeight*usage.Input
	}
}
