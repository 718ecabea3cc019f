package node

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/backup"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/web/sockets"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/valkeylog"
)

const (
	// transcriptDir is on the volume of DB_PATH (see dataPath). The job store ignores it.
	transcriptDir = "websocket"
	// transcriptTimeout limits one call to Valkey. A session repeats the call until its own timeout.
	transcriptTimeout = 2 * time.Second
	// transcriptDiskDivisor limits one transcript to an eighth of the half of AQUIFER_DB_MAX_BYTES that all may take.
	transcriptDiskDivisor = 16
)

// addTranscriptStore registers the store of transcripts, and puts it into s.
func (w *socketWiring) addTranscriptStore(s *sockets.Store) (transcript.Store, error) {
	disk := pebblelog.Config{
		Dir: w.dataPath(transcriptDir), FS: w.deps.FS, Retention: w.cfg.transcriptRetention(), Logger: w.deps.Logger,
	}
	if !w.cfg.transcriptsInValkey() {
		w.addDiskTranscripts(s, disk)
		return s.Disk, nil
	}
	if err := w.addValkeyTranscripts(s); err != nil {
		return nil, err
	}
	if _, err := w.deps.FS.Stat(disk.Dir); err != nil {
		return s.Valkey, nil //nolint:nilerr // the node has had no transcripts on its disk
	}
	m := &sockets.Migration{
		Store: s.Valkey, Disk: pebblelog.New(disk), NodeID: s.NodeID, Logger: w.deps.Logger,
		RemoveDisk: func() error { return w.deps.FS.RemoveAll(disk.Dir) },
	}
	s.Migration = m
	w.register(feature{
		Name: "move of transcripts to Valkey", Run: m.Run, Usage: m.Disk.Usage, Diagnose: m.Diagnose,
		Backup: w.transcriptBackup(m.Disk),
	})
	return m, nil
}

func (w *socketWiring) addDiskTranscripts(s *sockets.Store, c pebblelog.Config) {
	if share := w.dbLimit() / transcriptDiskDivisor; share > 0 {
		c.Retention.MaxBytes = min(cmp.Or(c.Retention.MaxBytes, share), share)
	}
	c.Full, c.Room = func() bool { return s.CheckDisk() != nil }, s.DiskRoom
	w.copies = w.newTranscriptCopies(s, c)
	if w.copies != nil {
		c.Follower = w.copies.Ward
	}
	s.Disk = pebblelog.New(c)
	w.register(feature{
		Name: "transcript store", Run: s.Disk.Run, Usage: s.Disk.Usage, Spare: s.SpareBytes, Diagnose: s.Diagnose,
		Backup: w.transcriptBackup(s.Disk),
	})
}

func (w *socketWiring) transcriptBackup(disk *pebblelog.Store) func(context.Context, string) error {
	return func(ctx context.Context, dir string) error {
		return disk.Checkpoint(ctx, w.deps.FS.PathJoin(dir, backup.Transcripts))
	}
}

func (w *socketWiring) addValkeyTranscripts(s *sockets.Store) error {
	conn, err := link.New(link.Config{
		Target: w.valkeyTarget(w.cfg.Valkey.URL), Timeout: transcriptTimeout, Logger: w.deps.Logger,
	})
	if err != nil {
		return fmt.Errorf("AQUIFER_VALKEY_URL: %w", err)
	}
	c := w.cfg.WebSocket
	s.Valkey = valkeylog.New(valkeylog.Config{
		Link: conn, Prefix: w.cfg.keyPrefixes().transcripts, Retention: w.cfg.transcriptRetention(),
		Keys: strings.Join(w.cfg.Replication.Keys, ","), HasEarlierWriters: w.peers.census.HasEarlierRelease,
		Shards: c.ReaderShards, Logger: w.deps.Logger,
	})
	distance := &sockets.Distance{HasSite: w.hasReplayRoute, Region: w.cfg.Regions.Self, Logger: w.deps.Logger}
	distance.Ping = func(ctx context.Context) error {
		_, err := link.Do(ctx, conn, link.FirstToRespond)
		return err
	}
	diagnose := func(f *fleetwire.Findings) {
		s.Diagnose(f)
		distance.Diagnose(f)
	}
	w.register(feature{Name: "transcript store", Diagnose: diagnose, Run: func(ctx context.Context) error {
		defer conn.Close()
		var measuring sync.WaitGroup
		defer measuring.Wait()
		measuring.Go(func() { distance.Run(ctx) })
		return s.Valkey.Run(ctx)
	}})
	return nil
}

// othersWithDisks returns the members and the regions whose transcripts are not all in Valkey yet. If this node has just
// changed to Valkey, that includes the nodes that have not reported their store.
func (w *socketWiring) othersWithDisks() (members, regions []string) {
	return w.peers.census.WithDiskTranscripts(w.transcripts.Migration != nil)
}
