package sockets

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
)

func TestOnlyADistantValkeyOfASiteIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		millis  []time.Duration // of the pings, in a cycle
		hasSite bool
		want    string
	}{
		"distant":     {[]time.Duration{300, 98, 104}, true, "Valkey is about 100ms away from region syd."},
		"near":        {[]time.Duration{2}, true, ""},
		"a busy node": {[]time.Duration{80, 90, 60, 3}, true, ""},
		"no site":     {[]time.Duration{100}, false, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			pings := 0
			ping := func(context.Context) error {
				time.Sleep(c.millis[pings%len(c.millis)] * time.Millisecond)
				pings++
				return nil
			}
			logger := slog.New(slog.NewTextHandler(&log, nil))
			d := &Distance{Ping: ping, HasSite: func() bool { return c.hasSite }, Region: "syd", Logger: logger}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			d.Run(ctx)
			var found fleetwire.Findings
			d.Diagnose(&found)
			want := min(len(c.want), 1)
			if len(found.Notices) != want || want == 1 && !strings.HasPrefix(found.Notices[0], c.want) {
				t.Errorf("%s: the notices are %q", name, found.Notices)
			}
			if lines := strings.Count(log.String(), "AQUIFER_WS_STORE=pebble"); lines != want || pings > 70 {
				t.Errorf("%s: %d warnings after %d pings", name, lines, pings)
			}
		})
	}
}
