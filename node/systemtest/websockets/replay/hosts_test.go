package replay_test

import (
	"encoding/json"
	"net/http"
	"strings"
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
		w.call(ams, "GET /websocket/transcript?"+adasChat, "", http.StatusBadRequest, "host is required")
		w.appendText(iad, adasChat+"&host=one.test", "later")
		for _, n := range []*nodetest.Node{ams, iad} {
			w.open(n, adaAt("one.test")).expect("1", "later", "connected")
			w.open(n, adaAt("two.test")).expect("2", "connected")
		}
	})
}

func TestHostsStayApartIfANodeStopsAfterAPartition(t *testing.T) {
	for stops := range 2 {
		run(t, func(w *world) {
			nodes := w.clusterOf(w.chatSite(inboxes), "a", "b")
			w.Net.Cut(nodes[0].Machine, nodes[1].Machine)
			w.appendText(nodes[0], adasChat+"&host=one.test", "1")
			w.appendText(nodes[1], adasChat+"&host=two.test", "2")
			w.Net.Heal(nodes[0].Machine, nodes[1].Machine)
			w.Until(time.Minute, "the node reaches its peer", func() bool {
				return nodes[stops].Gauge("aquifer_cluster_pruned_members") == 0
			})
			nodes[stops].Stop()
			w.open(nodes[1-stops], adaAt("one.test")).expect("1", "connected")
			w.open(nodes[1-stops], adaAt("two.test")).expect("2", "connected")
		})
	}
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

func TestMessageNeedsAHostOnlyWhileItsUserHasSeveral(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.clusterOf(w.chatSite(inboxes), "a", "b")
		one := w.open(nodes[0], adaAt("one.test")).expect("connected")
		w.appendText(nodes[1], adasChat, "only")
		w.call(nodes[1], "GET /websocket/transcript?"+adasChat+"&host=two.test", "", http.StatusNotFound, "")
		w.appendText(nodes[1], adasChat, "still")
		one.expect("only", "still")

		w.open(nodes[1], adaAt("two.test")).expect("connected").conn.CloseNow()
		const message = `{"message_id": "m", "payload": 1}`
		for _, n := range nodes {
			w.call(n, "POST /websocket/messages?"+adasChat, message, http.StatusBadRequest, "one.test and two.test")
			w.call(n, "GET /websocket/transcript?"+adasChat, "", http.StatusBadRequest, "host is required")
			w.call(n, "DELETE /websocket/transcript?"+adasChat, "", http.StatusBadRequest, "host is required")
		}
		w.call(nodes[0], "DELETE /websocket/transcript?"+adasChat+"&host=two.test", "", http.StatusOK, "key")
		w.appendText(nodes[0], adasChat, "again")
		one.expect("again")
	})
}

func TestHostCountsAgainAfterTheFirstTranscriptWasDeleted(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", w.chatSite(inboxes))
		w.appendText(n, adasChat+"&host=one.test", "1")
		w.appendText(n, adasChat+"&host=two.test", "2")
		w.call(n, "DELETE /websocket/transcript?"+adasChat+"&host=one.test", "", http.StatusOK, "key")
		w.appendText(n, adasChat, "unclaimed")
		two := w.open(n, adaAt("two.test")).expect("2", "connected")
		w.appendText(n, adasChat, "only")
		two.expect("only")
		w.appendText(n, adasChat+"&host=one.test", "back")
		w.call(n, "GET /websocket/transcript?"+adasChat, "", http.StatusBadRequest, "host is required")
	})
}

func TestDeliveryWithoutAHostFailsAndIsRedrivenToOne(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.clusterOf(w.chatSite(inboxes), "a", "b")
		w.appendText(nodes[0], adasChat+"&host=one.test", "1")
		w.appendText(nodes[0], adasChat+"&host=two.test", "2")
		submission := `{"user_id": "ada", "idempotent_key": "k", "method": "GET", "url": "` + w.Target("tool.test").URL("/") +
			`", "webhook_url": "session:chat-42?route=chat"}`
		var accepted struct {
			ID string `json:"job_id"`
		}
		w.check(json.Unmarshal([]byte(w.call(nodes[0], "POST /jobs", submission, http.StatusCreated, "")), &accepted))
		path := "/jobs/" + accepted.ID
		time.Sleep(time.Second)
		w.call(nodes[0], "GET "+path, "", http.StatusOK,
			`"state":"failed","attempts":1,"last_status":400,"last_error":"host_required"`)

		redrive := "POST " + path + "/webhook/redrive"
		for _, body := range []string{`{"host": ""}`, `{"host": 7}`, `{"host": "a b"}`, `{"host": "a", "headers": {}}`} {
			w.call(nodes[0], redrive, body, http.StatusBadRequest, "host must")
		}
		w.call(nodes[0], "POST /webhooks/redrive?webhook=failed", `{"host": "two.test"}`, http.StatusBadRequest, "host")
		for _, n := range nodes { // one of them forwards it
			w.call(n, redrive, `{"host": "bad host"}`, http.StatusBadRequest, "host must")
			w.call(n, redrive, `{"host": "two.test"}`, http.StatusAccepted, "pending")
			time.Sleep(time.Second)
			w.call(n, "GET "+path, "", http.StatusOK, `"state":"delivered"`)
		}
		w.call(nodes[0], "GET /websocket/transcript?"+adasChat+"&host=two.test", "", http.StatusOK, accepted.ID)
		w.open(nodes[0], adaAt("one.test")).expect("1", "connected")
		if got := w.call(nodes[0], "POST /jobs", submission, http.StatusOK, accepted.ID); strings.Contains(got, "mismatch") {
			t.Errorf("a repeated submission got %s", got)
		}
	})
}

func TestOriginMayLackADefaultPortButNoOther(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", w.chatSite(inboxes))
		const refused = "error handshake_rejected 403"
		for _, c := range []struct{ host, origin, want string }{
			{"one.test:80", "http://one.test", "connected"},
			{"one.test:80", "https://one.test", "connected"},
			{"one.test:443", "https://one.test", "connected"},
			{"one.test:443", "https://one.test:8443", refused},
			{"one.test:8080", "http://one.test", refused},
			{"one.test:80", "http://two.test", refused},
		} {
			w.open(n, ada(func(v *visit) { v.host, v.origin = c.host, c.origin })).expect(c.want)
		}
	})
}
