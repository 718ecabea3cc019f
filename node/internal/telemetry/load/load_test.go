package load

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/registry"
)

func TestEstimate(t *testing.T) {
	for name, c := range map[string]struct {
		readings Readings
		cpu      float64
		want     [5]int // fullness, users, their capacity, sessions, their capacity
	}{
		"idle":                 {Readings{Sessions: Usage{0, 1000}}, 0, [5]int{0, 0, 10_000, 0, 1000}},
		"highest usage":        {Readings{Memory: Usage{1, 10}, Store: Usage{45, 100}, Backlog: Usage{3, 10}}, 0, [5]int{45, 0, 10_000, 0, 0}},
		"limits are off":       {Readings{Memory: Usage{9, 0}, Store: Usage{9, 0}}, 0, [5]int{0, 0, 10_000, 0, 0}},
		"over a limit":         {Readings{Backlog: Usage{125, 100}}, 0, [5]int{100, 0, 10_000, 0, 0}},
		"half the usable CPU":  {Readings{Users: 30, Sessions: Usage{10, 1000}}, 0.4, [5]int{0, 30, 70, 10, 50}},
		"busy without users":   {Readings{}, 0.4, [5]int{0, 0, 5000, 0, 0}},
		"no spare CPU":         {Readings{Users: 30, Sessions: Usage{10, 1000}}, 0.9, [5]int{0, 30, 30, 10, 10}},
		"cheap users":          {Readings{Users: 30, Sessions: Usage{10, 1000}}, 1e-300, [5]int{0, 30, 10_000, 10, 1000}},
		"more users than cap":  {Readings{Users: 20_000}, 0.1, [5]int{0, 20_000, 20_000, 0, 0}},
		"little free memory":   {Readings{Memory: Usage{0, 5 * sessionBytes}, Sessions: Usage{10, 1000}}, 0, [5]int{0, 0, 10_000, 10, 15}},
		"memory is overfilled": {Readings{Memory: Usage{1 << 30, 1}, Sessions: Usage{10, 1000}}, 0, [5]int{100, 0, 10_000, 10, 10}},
	} {
		want := registry.Load{Fullness: c.want[0], HTTPUsers: c.want[1], HTTPCapacity: c.want[2], WSSessions: c.want[3], WSCapacity: c.want[4]}
		if got := estimate(c.readings, c.cpu); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestCPUMeterSmoothsBursts(t *testing.T) {
	var m cpuMeter
	start := time.Unix(1, 0)
	for _, step := range []struct {
		at, used time.Duration
		want     float64
	}{{0, time.Hour, 0}, {cpuWindow / 2, time.Hour + cpuWindow, 0.5}, {time.Hour, time.Hour + cpuWindow, 0}} {
		if got := m.observe(start.Add(step.at), step.used, 2); got != step.want {
			t.Errorf("after %v: got %v, want %v", step.at, got, step.want)
		}
	}
}

func TestSamplesAreReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		samples := 0
		r := NewReporter(func() Readings { samples++; return Readings{Users: samples} })
		for range 1000 {
			r.Load()
			time.Sleep(time.Millisecond)
		}
		if samples != 4 {
			t.Errorf("%d samples in a second", samples)
		}
	})
}

func TestHeadersReplaceThoseOfTheHandler(t *testing.T) {
	r := NewReporter(func() Readings { return Readings{Store: Usage{1, 2}} })
	for name, respond := range map[string]func(http.ResponseWriter){
		"nothing": func(http.ResponseWriter) {},
		"status":  func(w http.ResponseWriter) { w.WriteHeader(http.StatusTeapot) },
		"body":    func(w http.ResponseWriter) { _, _ = io.WriteString(w, "body") },
		"flush":   func(w http.ResponseWriter) { _ = http.NewResponseController(w).Flush() },
	} {
		w := httptest.NewRecorder()
		r.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Aqueduct-Fullness", "99")
			respond(w)
		})).ServeHTTP(w, nil)
		if got := w.Result().Header; len(got.Values("X-Aqueduct-Fullness")) != 1 || got.Get("X-Aqueduct-Fullness") != "50" {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// BenchmarkHeaders measures what the load headers add to a response, including their encoding.
func BenchmarkHeaders(b *testing.B) {
	respond := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Type", "application/json") })
	for name, h := range map[string]http.Handler{"without": respond, "with": NewReporter(func() Readings { return Readings{} }).Handler(respond)} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, nil)
				_ = w.Header().Write(io.Discard)
			}
		})
	}
}
