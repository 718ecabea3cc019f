package census

import (
	"slices"
	"time"
)

// HasEarlierRelease reports whether a node of v0.13.0 is running.
func (t *Table) HasEarlierRelease() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, e := range t.entries {
		if e.TranscriptStore == "" && e.At != 0 && !e.Stopped && e.Fresh(time.Now()) && !t.isSelf(e) {
			return true
		}
	}
	return false
}

// WithDiskTranscripts returns the other members, present or not, and the other regions that may have transcripts on a
// node's disk. A node that has not reported its store counts if unreported is true.
func (t *Table) WithDiskTranscripts(unreported bool) (members, regions []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, e := range t.entries {
		onDisk := e.TranscriptStore == OnDisk || (e.TranscriptStore == "" && unreported)
		switch {
		case !onDisk || !e.MayHold(Transcripts) || t.isSelf(e):
		case e.Region != t.Region:
			regions = append(regions, e.Region)
		case t.Cluster != nil:
			members = append(members, e.ID)
		}
	}
	slices.Sort(members)
	return members, regions
}

func (t *Table) isSelf(e Entry) bool { return e.ID == t.ID && e.Region == t.Region }

// TranscriptsCleared reports whether other nodes continue all transcripts of a member, or they have been given up.
func (t *Table) TranscriptsCleared(id string) bool {
	e := t.member(id)
	return e.Has(Released) || e.transcriptsTakenOver()
}

func (e Entry) transcriptsTakenOver() bool {
	return e.Has(TakenOver) && e.CopiesTranscripts && e.UncopiedTranscripts == 0
}
