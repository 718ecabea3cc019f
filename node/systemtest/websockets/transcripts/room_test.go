package transcripts_test

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// noise returns a text that does not compress.
func noise(bytes int) string {
	data := make([]byte, bytes/4*3)
	rand.Read(data)
	return base64.StdEncoding.EncodeToString(data)
}

func (w *world) appendNoise(n *nodetest.Node, session string, count int) {
	w.t.Helper()
	for i := range count {
		body := fmt.Sprintf(`{"message_id":"%d","payload":%q}`, i, noise(256<<10))
		w.call(n, "POST /websocket/messages?session_id="+session, body, http.StatusCreated, "")
		time.Sleep(2 * time.Second)
	}
}

func TestChatLastsThirtyDaysUnlessATimeIsSet(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n, exact := w.Node("a"), w.Node("b", func(c *node.Config) { c.WebSocket.StreamTTLSeconds = 48 * 3600 })
		later := func(days time.Duration) {
			n.Stop()
			exact.Stop()
			time.Sleep(days * 24 * time.Hour)
			n.Start()
			exact.Start()
		}
		w.append(n, "chat", "1", http.StatusCreated)
		w.append(exact, "chat", "1", http.StatusCreated)
		w.chatOf("replay", "a").talk(n)
		later(29)
		w.expectHistory(n, "chat", "append:1")
		w.call(n, "GET /websocket/transcript?session_id=replay0", "", http.StatusNotFound, "")
		w.expectHistory(exact, "chat")
		later(2)
		w.expectHistory(n, "chat")
	})
}

func TestChatsYieldToJobsAndOneUsersFloodCostsOthersNothing(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n := w.Node("a", func(c *node.Config) { c.DBMaxBytes = 64 << 20 })
		w.appendNoise(n, "chat&user_id=ada", 4)
		for i := range 8 {
			w.appendNoise(n, fmt.Sprint(i, "&user_id=eve"), 20)
		}
		w.call(n, "GET /websocket/sessions?user_id=eve", "", http.StatusOK, `"records":0,"trimmed":20`)
		w.call(n, "GET /websocket/transcript?session_id=0&user_id=eve", "", http.StatusOK, `"missing":20}`+"\n"+`{"kind":"end"`)
		w.Target("t.test")
		for i := range 70 { // over half of the limit
			const job = `{"user_id":"bob","idempotent_key":"%d","method":"POST","url":"http://t.test/","delay_ms":300000,"body":%q}`
			w.call(n, "POST /jobs", fmt.Sprintf(job, i, noise(512<<10)), http.StatusCreated, "")
			time.Sleep(2 * time.Second)
		}
		w.expectHistory(n, "user:ada:chat", "append:0", "append:1", "append:2", "append:3")
		w.append(n, "chat&user_id=ada", "4", http.StatusCreated)
		time.Sleep(10 * time.Minute)
	})
}

func TestVolumeThatIsFullForAWhileCostsNoEntry(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n := w.NewNode("a")
		n.Disk.Resize(100 << 20)
		n.Start()
		w.appendNoise(n, "inbox", 60)
		n.Disk.Resize(n.Disk.Used() + 18<<20)
		time.Sleep(10 * time.Minute)
		n.Stop()
		n.Disk.Resize(n.Disk.Used() + 8<<20)
		n.Start()
		time.Sleep(time.Minute)
		n.Disk.Resize(n.Disk.Used() + 1<<20)
		time.Sleep(time.Minute)
		const message = `{"message_id":"more","payload":1}`
		w.call(n, "POST /websocket/messages?session_id=inbox", message, http.StatusTooManyRequests, "the disk is full")
		w.expectHistory(n, "inbox&last=1", "append:59")
		w.call(n, "GET /websocket/sessions", "", http.StatusOK, `"records":60`)
		n.Disk.Resize(nodetest.DiskSize)
	})
}

func TestRestartTrimsNothing(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n := w.NewNode("a")
		n.Disk.Resize(100 << 20)
		n.Start()
		w.appendNoise(n, "inbox", 110) // 70 % of their room
		for range 2 {
			n.Stop()
			n.Start()
			time.Sleep(time.Minute)
		}
		w.call(n, "GET /websocket/sessions", "", http.StatusOK, `"records":110`)
	})
}

func TestTrimmingLeavesASmallVolumeRoomForJobs(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		const volume = 64 << 20
		n := w.NewNode("a")
		n.Disk.Resize(volume)
		n.Start()
		var most atomic.Int64
		n.Disk.Tap(func() { most.Store(max(most.Load(), n.Disk.Used())) })
		for i := range 400 { // twice their room
			body := fmt.Sprintf(`{"message_id":"%d","payload":%q}`, i, noise(128<<10))
			w.call(n, fmt.Sprint("POST /websocket/messages?session_id=inbox&user_id=", i%20), body, http.StatusCreated, "")
			time.Sleep(time.Second)
		}
		w.expectHistory(n, "user:19:inbox&last=1", "append:399")
		if free := volume - most.Load(); free < volume/4 {
			t.Errorf("only %d bytes were free, and a job needs a quarter of the volume to start", free)
		}
	})
}

func TestInboxOpensOnAVolumeWithoutAFreeByte(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n := w.Node("a")
		n.MayFail = true
		w.appendNoise(n, "inbox", 3)
		n.Disk.Resize(1)
		for range 3 {
			time.Sleep(2 * time.Minute) // a purge tries to flush
			w.expectHistory(n, "inbox", "append:0", "append:1", "append:2")
			w.call(n, "GET /websocket/transcript?session_id=inbox", "", http.StatusOK, `"records":3`)
		}
		w.call(n, "GET /fleet/health", "", http.StatusOK, "because a cannot write its transcripts")
		n.Disk.Resize(nodetest.DiskSize)
		time.Sleep(2 * time.Minute)
		w.call(n, "GET /fleet/health", "", http.StatusOK, `"faults":[]`)
		w.append(n, "inbox", "3", http.StatusCreated)
		w.expectHistory(n, "inbox", "append:0", "append:1", "append:2", "append:3")
	})
}

func TestTrimmingResumesAfterARestartAboveTheLimit(t *testing.T) {
	for name, volume := range map[string]int64{"just above": 72 << 20, "far above": 52 << 20} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, w *world) {
				n := w.NewNode("a")
				n.MayFail = true // a compaction may lack room at first
				n.Disk.Resize(100 << 20)
				n.Start()
				w.appendNoise(n, "inbox", 110)
				n.Stop()
				n.Disk.Resize(volume)
				n.Start()
				time.Sleep(time.Minute)
				w.append(n, "inbox", "more", http.StatusCreated)
			})
		})
	}
}
