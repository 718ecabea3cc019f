package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// quietNode is silent before the headers and before the body of a response. ready serves its probes.
type quietNode struct {
	headers, body time.Duration
	ready         func(context.Context) error
}

func (n quietNode) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	if r.URL.Path == "/ready" {
		if err := n.ready(ctx); err != nil {
			return nil, err
		}
		return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: http.NoBody}, nil
	}
	if !ctxtime.Sleep(ctx, n.headers) {
		return nil, ctx.Err()
	}
	body, w := io.Pipe()
	go func() {
		ctxtime.Sleep(ctx, n.body)
		w.CloseWithError(ctx.Err())
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

func TestCommandWaitsOnlyForANodeThatResponds(t *testing.T) {
	alive := func(context.Context) error { return nil }
	stopping := func(context.Context) error { return syscall.ECONNREFUSED }
	frozen := func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	for name, c := range map[string]struct {
		node  quietNode
		after time.Duration
		want  error
	}{
		"frozen before the headers": {quietNode{time.Hour, 0, frozen}, 15 * time.Second, errNoResponse},
		"frozen in a stream":        {quietNode{0, time.Hour, frozen}, 15 * time.Second, errNoResponse},
		"slow":                      {quietNode{9 * time.Minute, 9 * time.Minute, alive}, 18 * time.Minute, nil},
		"stopping":                  {quietNode{time.Minute, 0, stopping}, time.Minute, nil},
		"stuck in one request":      {quietNode{time.Hour, 0, alive}, maxNodeWait, errNoResponse},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://node/x", strings.NewReader("{}"))
			resp, err := limitedTransport{c.node, "http://node"}.RoundTrip(r)
			if err == nil {
				_, err = io.ReadAll(resp.Body)
				resp.Body.Close()
			}
			if took := time.Since(began); !errors.Is(err, c.want) || took != c.after {
				t.Errorf("%s: error %v after %v, want %v after %v", name, err, took, c.want, c.after)
			}
		})
	}
}

func TestFilterCommandOutwaitsABacklogButNotAnOutage(t *testing.T) {
	for kind, wantsError := range map[fault.Kind]bool{fault.Overloaded: false, fault.Unavailable: true} {
		synctest.Test(t, func(t *testing.T) {
			rejections := func(yield func(string, error) bool) {
				for i := 0; i < 60 && yield("", &fault.Error{Kind: kind, RetryAfter: time.Minute}); {
					i++
				}
			}
			if err := printAll(io.Discard, "job", "cancelled", rejections, nil); (err != nil) != wantsError {
				t.Errorf("an hour of %v ends with the error %v", kind, err)
			}
		})
	}
}
