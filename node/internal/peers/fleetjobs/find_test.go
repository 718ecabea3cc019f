package fleetjobs

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// members is a cluster whose members give one response to every request about a job.
type members struct {
	Cluster
	status int // 0: none has the job
	cut    bool
	asked  int
}

func (m *members) ToHolder(w http.ResponseWriter, _ *http.Request, _ job.ID) int {
	m.asked++
	_, _ = io.WriteString(w, `{"error":"why"}`)
	if m.cut {
		httpcopy.NewWriter(w, time.Second).Abort()
	}
	return m.status
}

func TestJobIsNotFoundOnlyIfEveryNodeHasDeniedIt(t *testing.T) {
	for name, c := range map[string]struct {
		members
		absent error
		want   fault.Kind
		passes int
	}{
		"a member serves it":      {members: members{status: 200}, passes: 1},
		"a member rejects it":     {members: members{status: 409}, want: fault.Conflict, passes: 1},
		"a member is unreachable": {members: members{status: 502}, want: fault.Unavailable, passes: 1},
		"a response breaks off":   {members: members{status: 200, cut: true}, want: fault.Unavailable, passes: 1},
		"a copy may exist":        {absent: fault.New(fault.Unavailable, "away"), want: fault.Unavailable, passes: 2},
		"all deny it":             {want: fault.NotFound, passes: 2},
	} {
		s := New(Config{
			Cluster:     &c.members,
			Cancel:      func(context.Context, job.ID) (job.Snapshot, error) { return job.Snapshot{}, store.ErrNotFound },
			CheckAbsent: func(context.Context, job.ID) error { return c.absent },
		})
		var got fault.Kind
		if _, err := s.CancelJob(t.Context(), Origin{}, job.ID{1}); err != nil {
			got = apiwire.AsFault(err).Kind
		}
		if got != c.want || c.asked != c.passes {
			t.Errorf("%s: got kind %d after %d passes, want %d after %d", name, got, c.asked, c.want, c.passes)
		}
	}
}
