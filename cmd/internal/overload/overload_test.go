package overload

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// inProcess is a transport that calls a handler.
type inProcess struct{ http.Handler }

func (p inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	return w.Result(), r.Context().Err()
}

func measure(t *testing.T, h http.Handler, load float64) (f Figures) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		users := &Users{URL: "http://service.test", Transport: inProcess{h}, Load: load}
		go users.Run(ctx)
		time.Sleep(Duration)
		f = users.Figures(Window)
	})
	return f
}

func TestAllWorkIsUsefulBelowCapacity(t *testing.T) {
	f := measure(t, new(Service), 0.5)
	if f.Useful < 0.4 || f.Useful > 0.6 || f.PageWait > 100*time.Millisecond || f.Reports.Served != f.Reports.Ended {
		t.Errorf("got %+v, want half of the capacity used, quick pages and no failure", f)
	}
}

func TestOverloadedServiceWorksForClientsThatHaveLeft(t *testing.T) {
	f := measure(t, new(Service), 3)
	if f.Useful != 0 || f.PageWait != Patience || f.Reports.Ended < 800 || f.Reports.Ended > 1000 {
		t.Errorf("got %+v, want about 900 reports, all given up", f)
	}
}

func TestQuickRejectionIsNoShortWait(t *testing.T) {
	f := measure(t, http.NotFoundHandler(), 1)
	if f.Useful != 0 || f.PageWait != Patience || f.Pages.Served != 0 {
		t.Errorf("got %+v, want every page given up", f)
	}
}
