package regions_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestTimelineHasOneUsersJobsAndSessionsOfAllRegionsInOrder(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		var times []time.Time
		for _, n := range []*nodetest.Node{w.ams[1], w.iad[1], w.ord[0]} {
			times = append(times, time.Now())
			for _, user := range []string{"ada", "bob"} {
				w.submit(n, user+"-job-"+n.Name, func(s *client.Submission) { s.UserID = user })
				time.Sleep(time.Second)
				to := client.SessionName{ID: user + "-chat-" + n.Name, UserID: user}
				if _, err := n.Client().Append(t.Context(), to, "1", []byte("1")); err != nil {
					t.Fatal(err)
				}
			}
		}
		want := func(before time.Time, limit int, want string) {
			t.Helper()
			got, err := w.ord[0].Client().Timeline(t.Context(), "ada", before, limit)
			var names []string
			for _, e := range got.Entries {
				if e.Job != nil {
					names = append(names, e.Job.IdempotentKey)
				} else {
					names = append(names, strings.TrimPrefix(e.Session.SessionID, "user:ada:"))
				}
			}
			if text := fmt.Sprint(names, got.Missing); err != nil || text != want {
				t.Errorf("got %s, %v, want %s", text, err, want)
			}
		}
		want(time.Time{}, 2, "[ada-chat-ord-1 ada-job-ord-1 ada-chat-iad-2 ada-job-iad-2] []")
		want(times[2], 9, "[ada-chat-iad-2 ada-job-iad-2 ada-chat-ams-2 ada-job-ams-2] []")
		// A later message must not hide a chat that had begun by then.
		if _, err := w.ams[1].Client().Append(t.Context(), client.SessionName{ID: "ada-chat-ams-2", UserID: "ada"}, "2", []byte("2")); err != nil {
			t.Fatal(err)
		}
		want(times[2], 9, "[ada-chat-ams-2 ada-chat-iad-2 ada-job-iad-2 ada-job-ams-2] []")
		for _, n := range w.iad {
			n.Kill(nodetest.ProcessDeath)
		}
		want(times[2], 9, "[ada-chat-ams-2 ada-job-ams-2] [Not reached: region iad.]")
	}, func(c *node.Config) { c.WebSocket.Enabled = true })
}
