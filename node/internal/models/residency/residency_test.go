package residency

import (
	"testing"
	"time"
)

var epoch = time.Unix(1e9, 0)

// serverWith returns a server whose model takes 5 s to load, with calls in flight that have waited for the given time.
func serverWith(model string, calls int, waited time.Duration) *Server {
	s := &Server{sizes: map[string]int64{model: 4e9}, usedAt: epoch, perCall: time.Second}
	for range calls {
		s.Start(model, waited, epoch)
	}
	return s
}

func TestWhenAModelSpreads(t *testing.T) {
	for name, c := range map[string]struct {
		to            *Server
		ahead         int
		waited, later time.Duration
		want          bool
	}{
		"not from an idle server":       {to: new(Server)},
		"to an empty server":            {to: new(Server), ahead: 1, want: true},
		"over a model that is unused":   {to: serverWith("n", 0, 0), ahead: 1, later: time.Minute, want: true},
		"not for a short queue":         {to: serverWith("n", 0, 0), ahead: 8, later: 11 * time.Second},
		"for a long queue":              {to: serverWith("n", 0, 0), ahead: 12, later: 11 * time.Second, want: true},
		"not between two calls":         {to: serverWith("n", 0, 0), ahead: 12, later: 6 * time.Second},
		"to a server with a light load": {to: serverWith("n", 1, 0), ahead: 4, waited: time.Minute, want: true},
		"not to one with a long queue":  {to: serverWith("n", 25, 0), ahead: 60},
		"not to an overloaded server":   {to: serverWith("n", 1, time.Minute), ahead: 4, waited: time.Minute},
	} {
		if got := c.to.ShouldRelieve(serverWith("m", c.ahead, 0), "m", c.waited, epoch.Add(c.later)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestReportFromBeforeALoadIsIgnored(t *testing.T) {
	s := serverWith("m", 0, 0)
	s.ReportDue(epoch)
	use := s.Start("n", 0, epoch)
	s.SetReport(map[string]int64{"m": 1})
	if s.Has("m") || !s.Has("n") {
		t.Errorf("during the load: %+v", s)
	}
	use.End(true, epoch)
	if !s.ReportDue(epoch) {
		t.Error("no report is due after the load")
	}
	s.SetReport(map[string]int64{"m": 1, "n": 1})
	if !s.Has("m") {
		t.Error("the server lacks a model that it has reported")
	}
}

func TestFailedLoadAttractsNoCalls(t *testing.T) {
	s := new(Server)
	s.Start("m", 0, epoch).End(false, epoch)
	if s.Has("m") {
		t.Error("the model counts as loaded")
	}
}
