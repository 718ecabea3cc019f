package a2a_test

import (
	"regexp"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestTaskReportsATargetThatIsDown(t *testing.T) {
	const down = `working: The target has been down since .* connection refused`
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		target, c := f.Target("api.test"), connect(t, f, startNode(f, "one"))
		blocking := func() string {
			request := get(target.URL("/"))
			request.Config = nil
			return describe(send(t, c, request))
		}
		blocking()
		target.Stop()
		began := time.Now()
		got := blocking()
		if took := time.Since(began); !regexp.MustCompile(down).MatchString(got) || took > 20*time.Second {
			t.Errorf("after %v, the task is %q", took, got)
		}
		time.AfterFunc(time.Minute, target.Start)
		got = transcript(c.SendStreamingMessage(t.Context(), get(target.URL("/"))))
		if !regexp.MustCompile(down + `, \[200 .*\], completed$`).MatchString(got) {
			t.Errorf("the stream is %q", got)
		}
		time.Sleep(time.Second) // the blocking call's job must end before the node stops
	})
}
