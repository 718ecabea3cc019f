package node

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/erasure"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/sessions"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/transcriptcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/web/sockets"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

// transcriptCopiesDir is beside transcriptDir. Backups leave it out.
const transcriptCopiesDir = "websocket-copies"

// newTranscriptCopies returns nil unless the node keeps copies at a holder. own is the configuration of its own store.
func (w *socketWiring) newTranscriptCopies(s *sockets.Store, own pebblelog.Config) *transcriptcopy.Copies {
	if w.storage.holders == nil || w.peers.cluster == nil {
		return nil
	}
	disk := pebblelog.Config{
		Dir: w.dataPath(transcriptCopiesDir), FS: own.FS, Retention: own.Retention, Logger: own.Logger,
	}
	return &transcriptcopy.Copies{
		Holder: transcriptcopy.NewHolder(transcriptcopy.HolderConfig{
			NodeID: s.NodeID, Disk: disk, Members: w.peers.cluster, Room: s.RoomForCopies, Logger: w.deps.Logger,
		}),
		Ward: transcriptcopy.NewWard(transcriptcopy.WardConfig{
			NodeID: s.NodeID, Roster: w.storage.holders, Members: w.peers.cluster, Logger: w.deps.Logger,
		}),
	}
}

// addTranscriptCopies registers w.copies. Without them, it deletes those of an earlier process, which no deletion would
// reach.
func (w *socketWiring) addTranscriptCopies(service *sessions.Service) {
	c := w.copies
	if c == nil {
		if err := w.deps.FS.RemoveAll(w.dataPath(transcriptCopiesDir)); err != nil {
			w.deps.Logger.Warn("cannot delete the copies of other nodes' transcripts", "error", err)
		}
		return
	}
	c.Ward.Source, c.Ward.Retire, c.Adopt = w.transcripts.Disk.Source(), service.Retire, service.Adopt
	w.storage.holders.Attach(c)
	diskBytes := func() int64 {
		disk, _ := c.Usage()
		return disk
	}
	w.register(feature{Name: "transcripts of wards", Routes: c.Routes(), Run: c.Run, Usage: c.Usage, Spare: diskBytes})
	w.register(feature{Name: "copies of transcripts", Run: c.Ward.Run, Diagnose: c.Ward.Diagnose})
	w.gauge("aquifer_websocket_transcripts_without_copy",
		"Transcripts on this node's disk of which its holder has no current copy.",
		func() float64 { return float64(c.Ward.Uncopied(w.transcripts.Counted())) })
	w.gauge("aquifer_websocket_transcript_copies", "Copies of other nodes' transcripts that this node holds.",
		func() float64 { return float64(c.Count()) })
	w.gauge("aquifer_websocket_transcript_copies_bytes", "Disk space of the copies of other nodes' transcripts.",
		func() float64 { return float64(diskBytes()) })
}

// copiesToErase implements erasure.Sessions.Copies.
func (p *socketParts) copiesToErase(ctx context.Context) (all []erasure.Sessions, _ error) {
	if p.copies == nil {
		return nil, nil
	}
	stores, err := p.copies.Stores(ctx)
	for _, s := range stores {
		all = append(all, erasure.Sessions{Catalog: s.Catalog, Delete: s.Delete})
	}
	return all, err
}
