package demo

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"
)

// onlyHost is a transport at which one host responds at once, and the others never.
type onlyHost string

func (h onlyHost) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Host != string(h) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestOverloadReportsWhatEachSideGot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		if err := compare(t.Context(), &out, onlyHost("node.test"), "direct.test", "node.test"); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{`From 15 to 30 s +Directly +Through`, `░ +0 % +█+ 100 %`, `percentile +gives up +0.00 s`, `Try next:`} {
			if !regexp.MustCompile(want).MatchString(out.String()) {
				t.Errorf("no %q in:\n%s", want, out.String())
			}
		}
	})
}

func TestOverloadStopsWhenCanceled(t *testing.T) {
	defer goleak.VerifyNone(t)
	ctx, cancel := context.WithCancel(t.Context())
	if err := Overload(ctx, t.TempDir(), writes(cancel)); !errors.Is(err, context.Canceled) {
		t.Errorf("ended with %v", err)
	}
}

// writes is a writer that calls a function on each write.
type writes func()

func (w writes) Write(b []byte) (int, error) { w(); return len(b), nil }
