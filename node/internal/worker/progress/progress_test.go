package progress

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestRetriesAndDelaysCountAsWaiting(t *testing.T) {
	rejected := job.Attempt{Number: 1, StartedAt: 10, DurationMS: 5, RetryWaitMS: 60, Asked: true, WaitReason: waitreason.Rate, Member: "a"}
	retry := job.Attempt{Number: 2, StartedAt: 80, WaitReason: waitreason.Quota, Member: "b"}
	once := []job.Attempt{rejected}
	for name, c := range map[string]struct {
		after int64
		state job.State
		live  Live
		want  View
	}{
		"delayed":             {500, job.State{DueAt: 500}, Live{Queued: waitreason.Rate}, View{Waiting, 100, 100, 0, "delay", ""}},
		"retry just recorded": {0, job.State{Attempts: once, DueAt: 75}, Live{Attempt: rejected}, View{Waiting, 100, 95, 5, "retry_after", ""}},
		"retry queued":        {0, job.State{Attempts: once}, Live{Queued: waitreason.Quota}, View{Waiting, 100, 95, 5, "quota", ""}},
		"retry running":       {0, job.State{Attempts: once}, Live{Attempt: retry}, View{Running, 100, 75, 25, "retry_after", "b"}},
		"cancelled early":     {0, job.State{Attempts: once, Status: job.Failed, EndedAt: 20}, Live{}, View{Finished, 20, 15, 5, "rps", "a"}},
		"unknown reason":      {0, job.State{Status: job.Failed, EndedAt: 20, WaitReason: 200}, Live{}, View{Finished, 20, 20, 0, "", ""}},
	} {
		s := job.Snapshot{Job: &job.Job{Request: job.Request{PoolID: "gpus", ExecuteAfter: c.after}}, State: c.state}
		if got := Of(s, c.live, time.UnixMilli(100)); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
