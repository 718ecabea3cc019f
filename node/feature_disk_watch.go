package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/diskstall"
)

// backgroundSyncGrace is how long a busy disk may take for a sync that no call waits for.
const backgroundSyncGrace = time.Minute

// writeTimer is a store that reports the ages of its oldest unfinished write and sync, without blocking.
type writeTimer interface {
	WriteLag() (write, sync time.Duration)
}

// addDiskWatch registers the detection of a stalled disk. See docs/operate/node.md.
func (n *Node) addDiskWatch(p *parts) error {
	s, ok := p.local.(writeTimer)
	if ok && n.cfg.MaxSyncLag() > 0 {
		probe := n.dataPath("probe")
		p.register(feature{name: "disk watch", run: func(ctx context.Context) error { n.watchDisk(ctx, p, s, probe); return nil }})
	}
	return nil
}

// watchDisk keeps the gate informed until ctx ends. An idle store has no write to time, so watchDisk also removes the file probe, which
// does not exist. That changes nothing on the disk, but blocks on a frozen file system.
func (n *Node) watchDisk(ctx context.Context, p *parts, s writeTimer, probe string) {
	detector := diskstall.Detector{Limit: n.cfg.MaxSyncLag()}
	var probingSince atomic.Pointer[time.Time]
	ctxtime.Every(ctx, diskstall.Interval, func(context.Context) {
		now := time.Now()
		write, sync := s.WriteLag()
		if n.cfg.Pebble.FlushInterval() > 0 {
			sync -= backgroundSyncGrace
		}
		if since := probingSince.Load(); since != nil {
			write = max(write, now.Sub(*since))
		} else {
			probingSince.Store(&now)
			go func() { // a shutdown must not wait for it
				_ = n.deps.FS.Remove(probe)
				probingSince.Store(nil)
			}()
		}
		p.writesLag.Store(max(write, sync).Round(diskstall.Interval/10) >= max(detector.Limit, diskstall.Interval))
		stalled := detector.Observe(max(write, sync), now) && !storeFull(p.local) // writes also wait for space
		switch changed := p.gate.SetStalled(stalled); {
		case changed && stalled:
			n.deps.Logger.Warn("the disk has stalled; new jobs are rejected", "path", n.cfg.DBPath)
		case changed:
			n.deps.Logger.Info("the disk responds again")
		}
	})
}
