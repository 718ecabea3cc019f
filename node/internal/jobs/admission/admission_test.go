package admission

import (
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// BenchmarkAdmission measures admitting one request to a target under pressure, without the store. It covers a user with
// few pending webhooks and a user who is over the webhook limit.
func BenchmarkAdmission(b *testing.B) {
	r := &job.Request{UserID: "somebody"}
	load := queue.Load{LaneBacklog: 500, TargetBacklog: 8000, ActiveLanes: 10}
	for name, pending := range map[string]int{"few pending": 10, "many pending": 1001} {
		a := newController()
		for n := range pending {
			var id job.ID
			binary.BigEndian.PutUint64(id[:], uint64(n))
			a.Webhooks.Reserve(job.Lane{Target: "http://receiver", Tenant: job.TenantOfUser(r.UserID)}, id)
		}
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, err := a.AdmitJoined(load)
				if err := errors.Join(a.AdmitUser(r), a.Admit(500), err); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// newController returns a Controller with ample memory and disk.
func newController() *Controller {
	none := func() *queue.Queue {
		return queue.New(queue.Config{
			CountTenants: true,
			Settings:     func(string) pace.Settings { return pace.Settings{RPS: 1, MaxConcurrent: 1} },
		})
	}
	sampler := admit.NewSampler(admit.Sources{
		Usage: func() (int64, time.Duration) { return admit.MB, 0 },
		Space: func() (int64, int64, error) { return 1 << 50, 2 << 50, nil }, // each admitted job counts toward the limit
	})
	limits := admit.Limits{Memory: 1 << 40, DB: admit.Auto, SyncLag: time.Second}
	return &Controller{
		Gate: admit.New(admit.Config{Limits: limits, Sampler: sampler}), Jobs: none(), Webhooks: none(),
		MaxPending: 10_000, MaxPendingWebhooks: 1000,
	}
}
