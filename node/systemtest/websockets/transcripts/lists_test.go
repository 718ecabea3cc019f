package transcripts_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const postList = "POST /websocket/messages"

func listOf(messages ...string) string { return `{"messages":[` + strings.Join(messages, ",") + `]}` }

// numbered returns n messages for each session, in turns, and the IDs of one session's events.
func numbered(n int, sessions ...string) (list []client.SessionMessage, ids []string) {
	for i := range n {
		for _, session := range sessions {
			to := client.SessionName{ID: session}
			list = append(list, client.SessionMessage{To: to, ID: fmt.Sprint(i), Payload: json.RawMessage("1")})
		}
		ids = append(ids, fmt.Sprint("append:", i))
	}
	return list, ids
}

func (w *world) appendList(n *nodetest.Node, list []client.SessionMessage) []client.AppendResult {
	w.t.Helper()
	results, err := n.Client().AppendBatch(w.t.Context(), list)
	if err != nil {
		w.t.Fatal(err)
	}
	return results
}

func TestListReachesEachSessionInOrderAndOnce(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b")
		sessions := []string{w.chatOf("s", "a", "b").id, w.chatOf("s", "b", "a").id}
		list, ids := numbered(50, sessions...)
		first, repeat := w.appendList(nodes[0], list), w.appendList(nodes[1], list)
		for i, r := range first {
			if r.Err != nil || r.Duplicate || repeat[i].Appended != (client.Appended{StreamID: r.StreamID, Duplicate: true}) {
				t.Fatalf("message %d got %+v, and its repeat %+v", i, r, repeat[i])
			}
		}
		for _, session := range sessions {
			w.expectHistory(nodes[0], session, ids...)
		}
	})
}

func TestInvalidMessageOfAListFailsAlone(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		n := w.Node("a")
		const rest = `"message_id":"bad","payload":1}`
		var ids []string
		for _, c := range [][2]string{
			{`7`, `a message must be a JSON object, got \"7\"`},
			{`null`, "session_id is required"},
			{`{"session_id":"s","payload":1}`, "message_id is required"},
			{`{"session_id":"s","message_id":"bad"}`, "payload is required"},
			{`{"session_id":"s","message_id":"bad","payload":{"$binary":"?"}}`, "payload.$binary must be padded base64"},
			{`{"session_id":"s","message_id":"bad","payload":"` + "\xff" + `"}`, "a message must be valid UTF-8"},
			{`{"session_id":["s"],` + rest, "session_id must be a string, got a JSON array"},
			{`{"session_id":"s","user_id":7,` + rest, "user_id must be a string, got a JSON number"},
			{`{"session_id":"s","user_id":null,` + rest, "user_id must be absent or a user's ID"},
			{`{"session_id":"s","user":"ada",` + rest, "a field must be one of session_id"},
			{`{"session_id":"s","host":"a.test",` + rest, "host requires route"},
		} {
			valid := fmt.Sprintf(`{"session_id":"s","message_id":"%d","payload":1}`, len(ids))
			ids = append(ids, fmt.Sprint("append:", len(ids)))
			want := `{"results":[{"http_status":400,"response":{"error":"` + c[1]
			w.call(n, postList, listOf(c[0], valid), http.StatusOK, want)
		}
		w.expectHistory(n, "s", ids...)
	})
}

func TestListBeyondItsLimitsIsRejectedWhole(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		n := w.Node("a", func(c *node.Config) { c.WebSocket.MaxMessageBytes = 100_000 })
		const valid = `{"session_id":"s","message_id":"1","payload":1}`
		for body, want := range map[string]string{
			listOf(): "1 to 1000 messages, got none",
			listOf(slices.Repeat([]string{valid}, 1001)...): "1 to 1000 messages, got more",
			`{"message_id":"1","payload":1}`:                "session_id is required",
			`{"messages":` + valid + `}`:                    `the array \"messages\"`,
			`{"messages":[` + valid:                         `the array \"messages\"`,
		} {
			w.call(n, postList, body, http.StatusBadRequest, want)
		}
		w.call(n, postList, listOf(valid, strings.Repeat("1", 100_000)), http.StatusRequestEntityTooLarge, "100000 bytes")
		w.expectHistory(n, "s")
		w.call(n, postList, listOf(slices.Repeat([]string{valid}, 1000)...), http.StatusOK, `"duplicate":true`)
	})
}

func TestListHoldsTheLaterMessagesOfAnUnavailableSession(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b")
		here, away := w.chatOf("s", "a", "b").id, w.chatOf("s", "b", "a").id
		w.append(nodes[1], away, "before", http.StatusCreated)
		w.Net.Cut(nodes[0].Machine, nodes[1].Machine)
		list, ids := numbered(3, away, here)
		for i, r := range w.appendList(nodes[0], list) {
			isAway := list[i].To.ID == away
			held := r.Err != nil && strings.Contains(r.Err.Error(), "an earlier message")
			if fault.Is(r.Err, fault.Unavailable) != isAway || held != (isAway && i > 0) {
				t.Errorf("message %d got %+v", i, r)
			}
		}
		w.Net.Heal(nodes[0].Machine, nodes[1].Machine)
		w.expectHistory(nodes[0], here, ids...)
		w.expectHistory(nodes[1], away, "append:before")
	})
}

func TestSlowListRespondsWithWhatItHasRecorded(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		w.append(iad, "s", "0", http.StatusCreated)
		w.Net.SetPath(ams.Machine, iad.Machine, nodetest.Path{Latency: 200 * time.Millisecond})
		list, ids := numbered(200, "s")
		began := time.Now()
		results := w.appendList(ams, list)
		recorded := slices.IndexFunc(results, func(r client.AppendResult) bool { return r.Err != nil })
		if took := time.Since(began); recorded < 10 || took > 16*time.Second || !fault.Is(results[199].Err, fault.Unavailable) {
			t.Fatalf("%d messages were recorded in %v, and the last got %+v", recorded, took, results[199])
		}
		w.expectHistory(iad, "s", ids[:recorded]...)
	})
}
