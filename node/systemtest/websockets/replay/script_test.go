package replay_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/websocket/js"
)

func TestOnlyARouteWithReplayServesTheScriptAndProbes(t *testing.T) {
	for _, replay := range []bool{true, false} {
		run(t, func(w *world) {
			w.Node("a", site(func(r *node.Route) { r.Replay, r.LoginCookie = replay, "" }))
			client := &http.Client{Transport: w.Transport("phone.test")}
			script, err := client.Get("http://a.test:3000/.aquifer/replay.js")
			w.check(err)
			defer script.Body.Close()
			body, err := io.ReadAll(script.Body)
			w.check(err)
			probe, err := client.Get("http://a.test:3000/chat?room=1&aqueduct_probe=x")
			w.check(err)
			defer probe.Body.Close()
			served := string(body) == js.Script() && script.Header.Get("Content-Type") == "text/javascript; charset=utf-8"
			if served != replay || (probe.Header.Get("X-Aquifer-Replay") != "") != replay {
				w.t.Errorf("with replay: %v, the script has %v, and the probe %v", replay, script.Header, probe.Header)
			}
		})
	}
}
