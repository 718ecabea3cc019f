package worker

import (
	"bytes"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// inputWeight is the work of an input token relative to an output token. A model reads its prompt in parallel.
const inputWeight = 0.05

// bodyMeter passes the body of a stream through, notes its first byte and counts its events. The number of events stands in for
// the number of tokens, which most streams do not report.
type bodyMeter struct {
	io.ReadCloser
	separator []byte // occurs once in each event; nil for a plain call, whose bytes count instead
	firstByte time.Time
	events    int
	bytes     int64
}

// meterBody measures a stream, or the response to a plain call. It returns nil if there is nothing to measure. call may be nil.
func meterBody(resp *http.Response, call *job.Call) *bodyMeter {
	if call != nil && call.Subject != 0 {
		return meterPlain(resp)
	}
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

// meterPlain measures the size of the response to a plain call.
func meterPlain(resp *http.Response) *bodyMeter {
	if resp.ContentLength >= 0 || resp.Body == http.NoBody {
		return &bodyMeter{bytes: max(resp.ContentLength, 0)}
	}
	m := &bodyMeter{ReadCloser: resp.Body}
	resp.Body = m
	return m
}

// Read implements io.Reader.
func (m *bodyMeter) Read(p []byte) (int, error) {
	n, err := m.ReadCloser.Read(p)
	if m.separator == nil {
		m.bytes += int64(n)
		return n, err
	}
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
	if stream != nil {
		sig.Served.Bytes = stream.bytes
	}
	if stream != nil && !stream.firstByte.IsZero() {
		sig.Served.FirstByte, sig.Served.Tokens = max(stream.firstByte.Sub(out.StartedAt), 1), float64(stream.events)
	}
	if usage.Reported {
		sig.Served.Tokens = usage.Output + inputWeight*usage.Input
	}
}
