package main

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestFilterTakesAgesInDays(t *testing.T) {
	const day = 24 * time.Hour
	for flag, age := range map[string]time.Duration{
		"--since=7d": 7 * day, "--since=1d12h": 36 * time.Hour, "--since=30m": 30 * time.Minute, "--until=0.5d": day / 2,
	} {
		var sent int64
		before := time.Now()
		got := against(t, func(w http.ResponseWriter, r *http.Request) {
			sent, _ = strconv.ParseInt(r.FormValue(flag[2:7]), 10, 64)
			answer(http.StatusOK, `{"deleted": []}`, "Content-Type", "application/json")(w, r)
		}, "", "job", "delete", flag)
		if now := sent + age.Milliseconds(); got.code != exitDone || now < before.UnixMilli() || now > time.Now().UnixMilli() {
			t.Errorf("%s: sent the time %v, and got %+v", flag, time.UnixMilli(sent), got)
		}
	}
	for _, age := range []string{"", "d", "7", "1w", "1d-1h", "999999d"} {
		got := against(t, http.NotFound, "", "job", "delete", "--until="+age)
		if got.code != exitUsage || !strings.Contains(got.stderr, "--until: must be a duration such as") {
			t.Errorf("%q: got %+v", age, got)
		}
	}
}

func TestHelpOffersOnlyTheStatesThatACommandAccepts(t *testing.T) {
	for command, want := range map[string][2]string{
		"list":    {"queued, completed or failed", "none, pending, delivered"},
		"redrive": {"completed or failed", "none, pending, delivered"},
		"delete":  {"completed or failed", "none, delivered"},
	} {
		help := strings.Join(strings.Fields(against(t, http.NotFound, "", "job", command, "--help").stdout), " ")
		if !strings.Contains(help, "this status: "+want[0]) || !strings.Contains(help, "this state: "+want[1]) {
			t.Errorf("job %s: got %q, want %q", command, help, want)
		}
	}
}
