package batches

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestStatusAndFilesOfABatchOfTwoLines(t *testing.T) {
	type shown struct {
		status                string
		outputFile, errorFile bool
	}
	for name, c := range map[string]struct {
		record   job.Status
		progress progress
		want     shown
	}{
		"running":        {job.Queued, progress{Completed: 1}, shown{batchwire.InProgress, false, false}},
		"cancelling":     {job.Queued, progress{Failed: 1, CancellingAt: 1}, shown{batchwire.Cancelling, false, false}},
		"all succeeded":  {job.Completed, progress{Completed: 2}, shown{batchwire.Completed, true, false}},
		"all failed":     {job.Completed, progress{Failed: 2}, shown{batchwire.Completed, false, true}},
		"overdue":        {job.Completed, progress{Completed: 1, Failed: 1, Overdue: true}, shown{batchwire.Expired, true, true}},
		"a line is left": {job.Failed, progress{Completed: 1}, shown{batchwire.Expired, true, false}},
		"cancelled late": {job.Completed, progress{Failed: 2, Overdue: true, CancellingAt: 1}, shown{batchwire.Cancelled, false, true}},
	} {
		o := object{ID: randomID(batchPrefix), Lines: 2, progress: c.progress}
		o.record.State.Status = c.record
		b := o.batch()
		if got := (shown{b.Status, b.OutputFileID != nil, b.ErrorFileID != nil}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOwnerMatchesByEachFieldThatItHas(t *testing.T) {
	maker := Owner{"route", "ada", "key"}
	for filter, want := range map[Owner]bool{
		{}: true, {User: "ada"}: true, maker: true,
		{User: "bob"}: false, {Route: "other"}: false, {"route", "ada", "other"}: false,
	} {
		if got := filter.matches(maker); got != want {
			t.Errorf("%+v matches = %t, want %t", filter, got, want)
		}
	}
}
