package queue

import "time"

// Refresh reloads the settings of one target. Unlike Reconfigure, it keeps the per-tenant throttles and takes constant time,
// so it suits a target whose limits change with every response. Refresh does nothing for an unknown target.
func (q *Queue) Refresh(name string) {
	t := q.find(name)
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.settings, t.paused = q.meterForUsers(name, q.cfg.Settings(t.host)), q.paused(t.host)
	t.pace.Configure(t.settings)
	t.metered.Store(t.settings.Metering.Enabled())
	t.adaptive.Store(t.settings.Adaptive)
	t.wakeHolds()
	if t.paused {
		t.disarm()
	}
	t.schedule(time.Now())
}
