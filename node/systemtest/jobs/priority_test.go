package jobs_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// priority sets a job's priority, and makes its first letter the body.
func priority(name string) func(*client.Submission) {
	return func(sub *client.Submission) { sub.Priority, sub.Body, sub.WebhookURL = name, []byte(name[:1]), "" }
}

// bodies joins the bodies of the target's requests.
func bodies(s *fixture.Stage) string {
	var all strings.Builder
	for _, r := range s.Target.Requests() {
		all.Write(r.Body)
	}
	return all.String()
}

func TestPrioritiesSurviveARestartWithABacklogOnDisk(t *testing.T) {
	t.Parallel()
	for _, edit := range []func(*node.Config){fixture.Defaults, fixture.OnSQLite(t), func(c *node.Config) { c.Pacing.AccountQueue = "off" }} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text("done").Late(time.Second))
			if _, err := s.Node.Client().PauseTarget(t.Context(), "target.test"); err != nil {
				t.Fatal(err)
			}
			var last string
			for _, name := range []string{"low", "high"} {
				for range 81 { // more than a tenant queue keeps in memory
					last = s.Submit(priority(name))
				}
			}
			s.Node.KeepsWork = true
			s.Node.Stop()
			s.Node.Start()
			if j := s.Get(last); j.Priority != "high" || j.Waiting == nil || j.Waiting.Position != 89 {
				t.Errorf("the last high job has the priority %q and waits at %+v", j.Priority, j.Waiting)
			}
			if _, err := s.Node.Client().ResumeTarget(t.Context(), "target.test"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Minute)
			if got, want := bodies(s), strings.Repeat("hhhhhhhhhl", 9)+strings.Repeat("l", 72); got != want {
				t.Errorf("the target got\n%s, want\n%s", got, want)
			}
			again, err := s.Node.Client().Redrive(t.Context(), last)
			if err != nil || s.Ended(again.JobID).Priority != "high" {
				t.Errorf("the redrive has lost its priority: %v", err)
			}
		}, fixture.Takes(1000, 1), edit)
	}
}

func TestAHighCallOvertakesItsTenantsBatch(t *testing.T) {
	t.Parallel()
	key := []string{"Authorization", "Bearer k", "X-Aqueduct-User-ID", "user"}
	batches := map[string]func(*fixture.Stage){
		"jobs": func(s *fixture.Stage) {
			s.Submit(priority("low"), func(sub *client.Submission) { sub.Headers = map[string]string{key[0]: key[1]} })
		},
		"asynchronous calls": func(s *fixture.Stage) {
			s.StartViaRequest(http.MethodPost, "/via/api/chat", "l", append(key, "X-Aquifer-Priority", "low", "Prefer", "respond-async")...).Wait()
		},
	}
	for name, submit := range batches {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text("done").Late(time.Second))
			for range 80 {
				submit(s)
			}
			time.Sleep(2500 * time.Millisecond)
			before := bodies(s)
			var chats []*fixture.ViaCall
			for range 3 {
				chats = append(chats, s.StartViaRequest(http.MethodPost, "/via/api/chat", "h", append(key, "X-Aqueduct-Priority", "High")...))
			}
			for _, c := range chats {
				c.Want(t, http.StatusOK, "done")
			}
			if got := bodies(s); !strings.HasPrefix(got, before+"hhh") {
				t.Errorf("%s: the target got %s, and %s before the high calls arrived", name, got, before)
			}
			time.Sleep(5 * time.Minute)
		}, fixture.Takes(1000, 1), fixture.Route(5*time.Second))
	}
}

func TestOnlyACallThatWouldWaitTooLongForItsPriorityIsRejected(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		call := func(name string) *fixture.ViaCall { return s.StartVia("X-Aqueduct-Priority", name) }
		var calls []*fixture.ViaCall
		for range 5 {
			calls = append(calls, call("normal"))
		}
		if c := call("low").Want(t, http.StatusTooManyRequests, "max_wait"); c.Took > 0 {
			t.Errorf("the low call was rejected only after %v", c.Took)
		}
		call("high").Want(t, http.StatusOK, "")
		for _, c := range calls {
			c.Wait()
		}
	}, fixture.Takes(1, 10), fixture.Route(4500*time.Millisecond))
}

func TestABadPriorityIsRejected(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const rule = ` must be \"high\", \"normal\" or \"low\", got `
		s.StartVia("X-Aqueduct-Priority", "urgent").Want(t, http.StatusBadRequest, "X-Aqueduct-Priority"+rule+`\"urgent\"`)
		for value, shown := range map[string]string{`"urgent"`: `\"urgent\"`, "1": "1"} {
			s.StartViaRequest(http.MethodPost, "/jobs", `{"priority":`+value+`}`).Want(t, http.StatusBadRequest, "priority"+rule+shown)
		}
		s.StartViaRequest(http.MethodPost, "/jobs", "{}", "X-Aqueduct-Priority", "0").Want(t, http.StatusBadRequest, "X-Aqueduct-Priority"+rule)
	}, fixture.Route(time.Minute))
}
