package jobs_test

import (
	"bytes"
	"compress/flate"
	"compress/zlib"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func encoded(text string, writers ...func(io.Writer) io.WriteCloser) io.Reader {
	for _, newWriter := range writers {
		var buf bytes.Buffer
		w := newWriter(&buf)
		_, _ = io.WriteString(w, text)
		_ = w.Close()
		text = buf.String()
	}
	return strings.NewReader(text)
}

func zlibWriter(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) }

func flateWriter(w io.Writer) io.WriteCloser {
	z, _ := flate.NewWriter(w, flate.BestSpeed)
	return z
}

func zstdWriter(w io.Writer) io.WriteCloser {
	z, _ := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
	return z
}

func TestEncodedRequests(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, c := range []struct {
			coding  string
			writers []func(io.Writer) io.WriteCloser
		}{
			{"gzip", []func(io.Writer) io.WriteCloser{fixture.GzipWriter}},
			{"deflate", []func(io.Writer) io.WriteCloser{zlibWriter}},
			{"Deflate", []func(io.Writer) io.WriteCloser{flateWriter}},
			{"br", []func(io.Writer) io.WriteCloser{fixture.BrotliWriter}},
			{"zstd", []func(io.Writer) io.WriteCloser{zstdWriter}},
			{"x-gzip, br", []func(io.Writer) io.WriteCloser{fixture.GzipWriter, fixture.BrotliWriter}},
			{"identity", nil},
			{"utf-8", nil},
			{"gzip", nil}, // a gateway has decoded the body
		} {
			h := map[string]string{"Content-Encoding": c.coding}
			if status, _, body := s.Send(http.MethodPost, "/jobs", encoded(fixture.CallOf(s.Submission(fixture.NoWebhook)), c.writers...), h); status != http.StatusCreated {
				t.Errorf("%s: got %d %s", c.coding, status, body)
			}
			if c.writers == nil {
				continue
			}
			large := fixture.CallOf(s.Submission()) + strings.Repeat(" ", 1<<20)
			if status, _, body := s.Send(http.MethodPost, "/jobs", encoded(large, c.writers...), h); status != http.StatusRequestEntityTooLarge {
				t.Errorf("%s, too large when decoded: got %d %s", c.coding, status, body)
			}
		}
		for coding, want := range map[string]string{"gzip": "invalid header", "compress": "gzip, deflate, br and zstd"} {
			status, _, body := s.Send(http.MethodPost, "/jobs", strings.NewReader("not compressed"), map[string]string{"Content-Encoding": coding})
			if status != http.StatusBadRequest || !strings.Contains(body, "Content-Encoding") || !strings.Contains(body, want) {
				t.Errorf("%s: got %d %s", coding, status, body)
			}
		}
	})
}

func TestWarningsReachTheClient(t *testing.T) {
	const want = `"warnings":["unknown field \"content\" was ignored; did you mean \"body\"?"]`
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		request := fixture.CallOf(s.Submission(), `"content":"x"`)
		for _, c := range []struct {
			request string
			status  int
		}{{request, http.StatusCreated}, {request, http.StatusOK}, {`{"content":"x"}`, http.StatusBadRequest}} {
			if status, _, body := s.Send(http.MethodPost, "/jobs", strings.NewReader(c.request), nil); status != c.status || !strings.Contains(body, want) {
				t.Errorf("got %d %s, want %d with the warning", status, body, c.status)
			}
		}
		s.Node.WaitIdle()
		if r := s.CallWith(fixture.CallOf(s.Submission(), `"content":"x"`)); !strings.Contains(r.Header.Get("X-Aqueduct-Warning"), `"content"`) {
			t.Errorf("/proxy returned %+v", r)
		}
	})
}
