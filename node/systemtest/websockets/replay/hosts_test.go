package replay_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func adaAt(host string) visit {
	return ada(func(v *visit) { v.host, v.origin = host, "https://"+host })
}

func inboxes(r *node.Route) { r.SessionBackend = "none" }

func TestHostsStayApartAfterAPartition(t *testing.T) {
	run(t, func(w *world) {
		region := func(c *node.Config) {
			c.Cluster.PeerSecret = []string{"a secret of all the nodes"}
			c.Regions.Self, c.Regions.Static = c.NodeID, []string{"ams=http://ams.test", "iad=http://iad.test"}
		}
		ams, iad := w.Node("ams", w.chatSite(inboxes), region), w.Node("iad", w.chatSite(inboxes), region)
		time.Sleep(15 * time.Second)
		w.Net.Cut(ams.Machine, iad.Machine)
		w.appendText(ams, adasChat+"&host=one.test", "1")
		w.appendText(iad, adasChat+"&host=two.test", "2")
		page := w.open(iad, adaAt("two.test")).expect("2", "connected")
		w.Net.Heal(ams.Machine, iad.Machine)
		time.Sleep(time.Minute)
		page.expect("close 1013")
		w.appendText(iad, adasChat+"&host=one.test", "later")
		for _, n := range []*nodetest.Node{ams, iad} {
			w.open(n, adaAt("one.test")).expect("1", "later", "connected")
			w.open(n, adaAt("two.test")).expect("2", "connected")
		}
	})
}

func TestDeletionOfAUserNeedsOneOfSeveralHosts(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", w.chatSite(inboxes))
		w.appendText(n, adasChat+"&host=one.test", "1")
		w.appendText(n, adasChat+"&host=two.test", "2")
		const sessions = "/websocket/sessions?user_id=ada"
		w.call(n, "GET "+sessions, "", http.StatusOK, `"host":"one.test"`)
		w.call(n, "DELETE "+sessions, "", http.StatusConflict, "one.test, two.test")
		w.call(n, "DELETE "+sessions+"&host=ONE.test", "", http.StatusOK, `{"deleted":1}`)
		w.open(n, adaAt("two.test")).expect("2", "connected")
		w.call(n, "DELETE "+sessions, "", http.StatusOK, `{"deleted":1}`)
	})
}
