package main

import (
	"net/http"
	"strings"
	"testing"
)

func TestCommandsSayWhatTheyCover(t *testing.T) {
	const (
		leftOut = `{"jobs": [], "cancelled": [], "redriven": [], "targets": [], "scope": "region", "region": "ord", "nodes": 2, ` +
			`"left_out": ["region ams"]}`
		lost = `{"jobs": [], "cancelled": [], "targets": [], "scope": "fleet", "missing_nodes": ["region ams"], ` +
			`"skipped_nodes": [{"node_id": "region ams", "error": "it does not respond", "away": true}]}`
	)
	for _, c := range []struct {
		command, response, scope string
		code                     exitCode
		stderr                   string
	}{
		{"job cancel --all", leftOut, "", exitDone, "left out region ams; --fleet"},
		{"job redrive --all", leftOut, "", exitDone, "left out region ams; --fleet"},
		{"job list", leftOut, "", exitDone, "left out region ams; --fleet"},
		{"job cancel --user ada", leftOut, "fleet", exitDone, "0 jobs cancelled"},
		{"job cancel --all --local", leftOut, "node", exitDone, "0 jobs cancelled"},
		{"job cancel --all --fleet", lost, "fleet", exitFailed, "region ams were skipped"},
		{"job list --fleet", lost, "fleet", exitFailed, "region ams were skipped"},
		{"targets", leftOut, "region", exitDone, "covers 2 nodes of region ord; --fleet adds region ams"},
		{"targets --json", `{"targets": []}`, "", exitDone, ""},
		{"targets --fleet", lost, "fleet", exitFailed, "no data from region ams"},
	} {
		got := against(t, func(w http.ResponseWriter, r *http.Request) {
			if scope := r.FormValue("scope"); scope != c.scope {
				t.Errorf("%s: sent the scope %q, want %q", c.command, scope, c.scope)
			}
			answer(http.StatusOK, c.response, "Content-Type", "application/json")(w, r)
		}, "", strings.Fields(c.command)...)
		if got.code != c.code || !strings.Contains(got.stderr, c.stderr) {
			t.Errorf("%s: got %+v, want exit code %d and %q", c.command, got, c.code, c.stderr)
		}
	}
}
