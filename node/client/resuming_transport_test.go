package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

var errCut = errors.New("connection cut")

// step responds to one request.
type step func(*http.Request) (*http.Response, error)

// scriptedNode responds with each step in turn, and repeats the last.
type scriptedNode struct {
	steps []step
	got   []sent
	probe step // responds to the watchdog, whose requests are not recorded; nil fails them
}

func (n *scriptedNode) RoundTrip(r *http.Request) (*http.Response, error) {
	if _, limited := r.Context().Deadline(); limited && r.Method == http.MethodGet {
		if n.probe == nil {
			return nil, errCut
		}
		return n.probe(r)
	}
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
	}
	n.got = append(n.got, sent{r.Method + " " + r.URL.RequestURI(), string(body), r.Header})
	return n.steps[min(len(n.got), len(n.steps))-1](r)
}

func (n *scriptedNode) lines() (lines []string) {
	for _, s := range n.got {
		lines = append(lines, s.line)
	}
	return lines
}

func (n *scriptedNode) key(i int) string { return n.got[i].header.Get("Idempotency-Key") }

// lost fails a request after a delay, or when its context ends.
func lost(after time.Duration, err error) step {
	return func(r *http.Request) (*http.Response, error) {
		select {
		case <-time.After(after):
			return nil, err
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
}

// relayed sends text as attempt 2 of job 7, and ends the body with end after a delay.
func relayed(text string, after time.Duration, end error, headers ...string) step {
	return func(r *http.Request) (*http.Response, error) {
		h := http.Header{"X-Aqueduct-Job-Id": {"7"}, "X-Aqueduct-Attempt": {"2"}}
		for pair := range slices.Chunk(headers, 2) {
			h.Set(pair[0], pair[1])
		}
		tail := lazyReader(func() io.Reader {
			_, err := lost(after, end)(r)
			return iotest.ErrReader(err)
		})
		return &http.Response{StatusCode: 200, Header: h, Body: io.NopCloser(io.MultiReader(strings.NewReader(text), tail))}, nil
	}
}

type lazyReader func() io.Reader

func (f lazyReader) Read(p []byte) (int, error) { return f().Read(p) }

func plain(status int, body string) step {
	return func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
}

func resuming(steps ...step) (*scriptedNode, *client.ResumingTransport) {
	n := &scriptedNode{steps: steps}
	return n, &client.ResumingTransport{Base: n}
}

func callRoute(ctx context.Context, rt http.RoundTripper, headers ...string) (*http.Response, error) {
	req, _ := http.NewRequestWithContext(ctx, "POST", "http://node/base/via/llm/chat", strings.NewReader("prompt"))
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	return rt.RoundTrip(req)
}

func readRoute(ctx context.Context, rt http.RoundTripper, headers ...string) (string, error) {
	resp, err := callRoute(ctx, rt, headers...)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func TestResumingTransportPassesOtherRequestsThrough(t *testing.T) {
	n, rt := resuming(lost(0, errCut))
	req, _ := http.NewRequest("GET", "http://via/jobs?next=/via/a", nil)
	if _, err := rt.RoundTrip(req); err != errCut || len(n.got) != 1 || n.key(0) != "" {
		t.Errorf("got %v after %v", err, n.got)
	}
}

func TestResumingTransportResendsAndResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rt := resuming(lost(time.Minute, errCut), lost(time.Minute, io.ErrUnexpectedEOF), relayed("one", 0, errCut), plain(503, `{"error":"draining"}`),
			plain(502, "<html>"), relayed("", time.Minute, errCut), relayed("two", 0, errCut), relayed("three", 0, io.EOF))
		body, err := readRoute(t.Context(), rt, "X-Api-Key", "k", "X-Aqueduct-Token", "t", "Accept-Encoding", "br", "Content-Type", "text/plain")
		const call, at3 = "POST /base/via/llm/chat", "GET /base/jobs/7/response?attempt=2&offset=3"
		want := []string{call, call, call, at3, at3, at3, at3, "GET /base/jobs/7/response?attempt=2&offset=6"}
		if body != "onetwothree" || err != nil || !slices.Equal(n.lines(), want) {
			t.Fatalf("got %q, %v after %q", body, err, n.lines())
		}
		if last := n.got[2]; n.key(0) == "" || n.key(2) != n.key(0) || last.body != "prompt" || last.header.Get("Accept-Encoding") != "" {
			t.Errorf("the calls were %v", n.got[:3])
		}
		if h := n.got[3].header; len(h) != 2 || h.Get("X-Api-Key") != "k" || h.Get("X-Aqueduct-Token") != "t" {
			t.Errorf("resumed with %v", h)
		}
	})
}

func TestResumingTransportWaitsForAnUnreachablePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unreachable := func(*http.Request) (*http.Response, error) {
			body := io.NopCloser(strings.NewReader(`{"error":"a node that may hold this item could not be reached"}`))
			return &http.Response{StatusCode: 502, Header: http.Header{"Retry-After": {"1"}}, Body: body}, nil
		}
		_, rt := resuming(relayed("one", 0, errCut), unreachable, relayed("two", 0, io.EOF))
		if body, err := readRoute(t.Context(), rt); body != "onetwo" || err != nil {
			t.Errorf("got %q, %v", body, err)
		}
	})
}

func TestResumingTransportGivesUp(t *testing.T) {
	cut, blackHole := relayed("one", 0, errCut), &net.OpError{Op: "dial", Err: errCut}
	for name, c := range map[string]struct {
		steps []step
		after time.Duration // rounded down to seconds
		cause func(error) bool
	}{
		"unreachable": {[]step{cut, lost(0, errCut)}, 30 * time.Second, func(err error) bool { return errors.Is(err, errCut) }},
		"slow dial":   {[]step{cut, lost(30*time.Second, blackHole)}, 30 * time.Second, func(err error) bool { return errors.Is(err, errCut) }},
		"new attempt": {[]step{cut, plain(409, `{"error":"no"}`)}, 0, func(err error) bool { return fault.Is(err, fault.Conflict) }},
		"broke off":   {[]step{cut, plain(502, `{"error":"no"}`)}, 0, func(err error) bool { return fault.Is(err, fault.Unavailable) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, rt := resuming(c.steps...)
			start := time.Now()
			body, err := readRoute(t.Context(), rt)
			if took := time.Since(start).Truncate(time.Second); body != "one" || !errors.Is(err, io.ErrUnexpectedEOF) || !c.cause(err) || took != c.after {
				t.Errorf("%s: got %q, %v after %v", name, body, err, took)
			}
		})
	}
}

func TestResumingTransportDoesNotResumeAnEncodedBody(t *testing.T) {
	n, rt := resuming(relayed("one", 0, errCut, "Content-Encoding", "br"))
	if _, err := readRoute(t.Context(), rt); err != errCut || len(n.got) != 1 {
		t.Errorf("got %v after %q", err, n.lines())
	}
}

func TestResumingTransportReusesTheKeyOfAnUnfinishedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rt := resuming(lost(time.Hour, errCut), func(*http.Request) (*http.Response, error) { // the target's error
			return &http.Response{StatusCode: 500, Header: http.Header{"X-Aqueduct-Job-Id": {"7"}}, Body: http.NoBody}, nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := readRoute(ctx, rt, "X-Stainless-Retry-Count", "0"); err != context.DeadlineExceeded {
			t.Fatalf("got %v", err)
		}
		for i, c := range []struct {
			count, apiKey string
			joins         bool
		}{{"0", "", false}, {"1", "another", false}, {"1", "", true}, {"1", "", false}, {"2", "", false}} {
			_, err := readRoute(t.Context(), rt, "X-Stainless-Retry-Count", c.count, "X-Api-Key", c.apiKey)
			if joins := n.key(i+1) == n.key(0); err != nil || joins != c.joins {
				t.Errorf("call %d, %+v: joins is %v, error %v", i, c, joins, err)
			}
		}
	})
}

func TestResumingTransportCancelsAnAbandonedCall(t *testing.T) {
	for name, c := range map[string]struct {
		rest                 time.Duration // until the body ends
		key                  string
		byContext, cancelled bool
	}{
		"closed":           {rest: time.Hour, cancelled: true},
		"context ended":    {rest: time.Hour, byContext: true, cancelled: true},
		"about to end":     {rest: 200 * time.Millisecond},
		"the caller's key": {rest: time.Hour, key: "mine"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, rt := resuming(relayed("one", c.rest, io.EOF), plain(200, "{}"))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			resp, err := callRoute(ctx, rt, "Idempotency-Key", c.key)
			if err != nil {
				t.Fatal(err)
			}
			if start := time.Now(); c.byContext {
				if _, err := io.ReadAll(resp.Body); err != context.DeadlineExceeded || time.Since(start) != time.Second {
					t.Errorf("%s: got %v after %v", name, err, time.Since(start))
				}
			}
			resp.Body.Close()
			if got := slices.Contains(n.lines(), "POST /base/jobs/7/cancel"); got != c.cancelled || c.key != "" && n.key(0) != c.key {
				t.Errorf("%s: sent %v", name, n.got)
			}
		})
	}
}

func TestResumingTransportCancelsAJobThatRunsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rt := resuming(relayed("one", 0, errCut), plain(409, `{"error":"obsolete"}`), plain(200, "{}"))
		if _, err := readRoute(t.Context(), rt); err == nil || !slices.Contains(n.lines(), "POST /base/jobs/7/cancel") {
			t.Errorf("got %v after %q", err, n.lines())
		}
	})
}

func TestResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := resuming(relayed("one", 0, errCut, "X-Aqueduct-Upstream-Status", "404", "Content-Type", "text/plain"), relayed("two", 0, io.EOF),
			plain(200, "<html>"), plain(410, `{"error":"gone"}`))
		c := newClient(t, n)
		resp, err := c.Response(t.Context(), "7")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		want := []string{"GET /jobs/7/response", "GET /jobs/7/response?attempt=2&offset=3"}
		if resp.Status != 404 || resp.ContentType != "text/plain" || string(body) != "onetwo" || err != nil || !slices.Equal(n.lines(), want) {
			t.Errorf("got %+v, %q, %v after %q", resp, body, err, n.lines())
		}
		if _, err := c.Response(t.Context(), "7"); !errors.Is(err, client.ErrForeign) {
			t.Errorf("a foreign response gave %v", err)
		}
		_, err = c.Response(t.Context(), "7")
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != 410 || e.Fault.Detail != "gone" {
			t.Errorf("a 410 gave %v", err)
		}
	})
}

func TestResumingTransportKeepsTheKeyAfterAnErrorWithoutAJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for status, kept := range map[int]bool{429: true, 502: true, 504: true, 409: false} {
			n, rt := resuming(lost(0, errCut), plain(status, "error"))
			for _, count := range []string{"0", "1"} {
				if _, err := readRoute(t.Context(), rt, "X-Stainless-Retry-Count", count); err != nil {
					t.Fatal(err)
				}
				time.Sleep(61 * time.Second) // past the longest Retry-After of a draining node
			}
			if got := n.key(2) == n.key(0); got != kept {
				t.Errorf("after %d: key kept = %t, want %t", status, got, kept)
			}
		}
	})
}

func TestResumingTransportKeepsOrderKeysApart(t *testing.T) {
	n, rt := resuming(plain(502, "error"))
	for _, c := range []struct{ count, orderKey string }{{"0", "a"}, {"0", "b"}, {"1", "b"}} {
		if _, err := readRoute(t.Context(), rt, "X-Stainless-Retry-Count", c.count, "X-Aqueduct-Order-Key", c.orderKey); err != nil {
			t.Fatal(err)
		}
	}
	if n.key(2) != n.key(1) {
		t.Errorf("the retry has the idempotency key %q, want %q", n.key(2), n.key(1))
	}
}

func TestResumingTransportDropsAQuietConnectionOnlyIfTheNodeIsAhead(t *testing.T) {
	for name, c := range map[string]struct {
		probe step
		want  string
	}{
		"more bytes":  {relayed("two", time.Hour, io.EOF), "onetwo"},
		"the end":     {relayed("", 0, io.EOF), "onetwo"},
		"broke off":   {plain(502, `{"error":"no"}`), "onetwo"},
		"quiet":       {relayed("", time.Hour, io.EOF), "one"},
		"not kept":    {plain(410, `{"error":"gone"}`), "one"},
		"a gateway":   {plain(502, "<html>"), "one"},
		"a site":      {plain(200, "<html>"), "one"},
		"unreachable": {lost(time.Hour, errCut), "one"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, rt := resuming(relayed("one", 10*time.Minute, io.EOF), relayed("two", 0, io.EOF))
			n.probe = c.probe
			if body, err := readRoute(t.Context(), rt); body != c.want || err != nil {
				t.Errorf("%s: got %q, %v, want %q", name, body, err, c.want)
			}
		})
	}
}

func TestResumingTransportMarksOnlyARepeatThatMayHaveArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rt := resuming(lost(0, &net.OpError{Op: "dial", Err: io.EOF}), lost(0, errCut), relayed("", 0, io.EOF, "X-Aqueduct-Resent", "rejected"))
		if _, err := readRoute(t.Context(), rt); err != errCut {
			t.Fatalf("got %v, want the error of the lost connection", err)
		}
		for i, want := range []string{"", "", "true"} {
			if got := n.got[i].header.Get("X-Aqueduct-Resent"); got != want {
				t.Errorf("request %d has the mark %q, want %q", i, got, want)
			}
		}
	})
}
