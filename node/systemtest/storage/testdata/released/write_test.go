package nodetest_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// TestWriteStore writes the fixture to ./store. It runs in a checkout of the release, see README.md.
func TestWriteStore(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.node.KeepsWork = true
		paused, busy, away := s.Target("paused.test"), s.Target("busy.test"), s.Receiver("away.test")
		unavailable := nodetest.Status(http.StatusServiceUnavailable).With("Retry-After", "600")
		busy.Reply(unavailable)
		away.Reply(unavailable)
		submit := func(key string, edit ...func(*client.Submission)) string {
			return s.submit(append(edit, func(sub *client.Submission) {
				sub.IdempotentKey, sub.Body, sub.Headers = key, []byte("request "+key), map[string]string{"X-Key": key}
			})...)
		}

		s.target.Reply(nodetest.Text("response completed"))
		s.settled(submit("completed"))
		s.target.Reply(nodetest.Status(http.StatusInternalServerError).Body("response failed"))
		s.settled(submit("failed", retries(0)))
		s.order(http.MethodPost, "/targets/paused.test/pause", "")
		s.order(http.MethodPut, "/targets/paused.test/limits", `{"rps":7,"max_concurrent":3}`)
		submit("queued", to(paused.URL("/work")))

		// The restart moves the records above into a table file. Those below stay in the write-ahead log.
		s.node.Stop()
		s.node.Start()
		s.target.Reply(nodetest.Text("response undelivered"))
		submit("undelivered", func(sub *client.Submission) { sub.WebhookURL = away.URL("/hook") })
		submit("retrying", to(busy.URL("/work")))
		s.Until(time.Minute, "first attempts", func() bool { return len(away.Requests()) == 1 && len(busy.Requests()) == 1 })
		time.Sleep(500 * time.Millisecond)
		s.node.Kill(nodetest.ProcessDeath)
		saveStore(t, s.node.Disk)
	})
}

func saveStore(t *testing.T, disk *nodetest.Disk) {
	const dir = "/data/aquifer.db"
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	names, err := disk.FS().List(dir)
	check(err)
	check(os.Mkdir("store", 0o755))
	for _, name := range names {
		f, err := disk.FS().Open(dir + "/" + name)
		check(err)
		data, err := io.ReadAll(f)
		check(err)
		check(os.WriteFile(filepath.Join("store", name), data, 0o644))
	}
}
