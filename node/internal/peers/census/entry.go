package census

import (
	"cmp"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Data is a kind of data that a node may hold.
type Data int

// The kinds of data.
const (
	Work    Data = iota // unfinished jobs and pending webhooks
	Jobs                // those, and finished jobs
	Batches             // work, and finished batches and files
	Transcripts
)

// Evidence is a set of facts about a node that does not respond. Its values are stored and sent to peers.
type Evidence uint8

// The kinds of evidence.
const (
	TakenOver Evidence = 1 << iota // other nodes have all of its copies
	Released                       // another node has inherited its store, or an operator has given that up
	Dead                           // it is not merely cut off, so it uses no share of a limit
	Forgotten                      // it was an operator who released it, so no node has its store
)

// TranscriptStore is where a node has its transcripts. v0.13.0 reports none.
type TranscriptStore string

// The kinds of TranscriptStore.
const (
	OnDisk    TranscriptStore = "disk" // also while they move to Valkey
	NotOnDisk TranscriptStore = "other"
)

// Entry is a node's latest report, and what other nodes have found since. Times are in Unix ms.
type Entry struct {
	ID      string `json:"id"`
	Region  string `json:"region,omitempty"`
	Address string `json:"address,omitempty"` // within its cluster
	At      int64  `json:"at"`                // on its clock; 0 if there is no report
	// Jobs counts its unfinished jobs and pending webhooks, and Uncopied those without a copy.
	Jobs     int `json:"jobs"`
	Uncopied int `json:"uncopied"`
	// Leaving means that it was shutting down, or that a drain had emptied it.
	Leaving bool `json:"leaving,omitempty"`

	// The entries that v0.9.0 has stored lack the fields from here on.

	StartedAt    int64 `json:"started_at,omitempty"`
	Unreplicated bool  `json:"unreplicated,omitempty"`
	// AtHolder means that its copies are on another member, so Valkey knows nothing about them.
	AtHolder bool `json:"at_holder,omitempty"`
	// Stopped marks the final report of a process. Only that says when the results and transcripts that no other node has expire.
	Stopped          bool  `json:"stopped,omitempty"`
	ResultsUntil     int64 `json:"results_until,omitempty"`
	BatchesUntil     int64 `json:"batches_until,omitempty"`
	TranscriptsUntil int64 `json:"transcripts_until,omitempty"`

	TranscriptStore TranscriptStore `json:"transcript_store,omitempty"`
	// Protocol is the version of the process that began at StartedAt. v0.13.0 drops it from the entries that it relays.
	Protocol protocol.Version `json:"protocol,omitempty"`

	// Store identifies the job store of that process. It is empty for v0.13.0, and for a store without an identity.
	Store string `json:"store,omitempty"`
	// Transcripts counts those on its disk, and UncopiedTranscripts those of them without a copy.
	Transcripts         int `json:"transcripts,omitempty"`
	UncopiedTranscripts int `json:"uncopied_transcripts,omitempty"`
	// CopiesTranscripts means that a takeover of the node includes its transcripts.
	CopiesTranscripts bool `json:"copies_transcripts,omitempty"`
	// Former holds the stores that it has had before, the latest first. The slice is never changed in place.
	Former []FormerStore `json:"former,omitempty"`

	// LeftAt is when a member list first lacked the node after this report.
	LeftAt     int64    `json:"left_at,omitempty"`
	Evidence   Evidence `json:"evidence,omitempty"`
	EvidenceAt int64    `json:"evidence_at,omitempty"`
	// ClearedBefore is a time on Valkey's clock. All work under an earlier renewal of the node's lease has ended or moved to other nodes'
	// stores.
	ClearedBefore int64 `json:"cleared_before,omitempty"`
}

// Has reports whether there is any of the given evidence.
func (e Entry) Has(evidence Evidence) bool { return e.Evidence&evidence != 0 }

// MayHold reports whether the node may have data that no other node has.
func (e Entry) MayHold(data Data) bool {
	final := e.Stopped || e.Leaving && e.StartedAt == 0 // a stored final report of v0.9.0 has no mark
	switch {
	case data == Transcripts && e.transcriptsTakenOver():
		return false
	case data == Transcripts:
		return !final || time.Now().UnixMilli() < e.TranscriptsUntil
	case e.Has(TakenOver) && e.Uncopied == 0 && !e.Unreplicated:
		return false
	}
	now := time.Now().UnixMilli()
	return !final || e.Jobs > 0 || data == Jobs && now < e.ResultsUntil || data == Batches && now < e.BatchesUntil
}

// mayHave reports whether an absent node may have a job. Any job from before its departure may have moved to it.
func (e Entry) mayHave(id job.ID) bool {
	created, accepted := id.Time().UnixMilli(), job.TagOf(e.ID) == id.NodeTag()
	if !e.MayHold(Jobs) {
		return accepted && created > e.version() && !e.Has(Released) // it has run since its report
	}
	return accepted || e.LeftAt == 0 || created < max(e.LeftAt, e.At+fullInterval.Milliseconds())
}

func (e Entry) version() int64 { return max(e.At, e.StartedAt) }

// with returns the entry with evidence that was valid at a time.
func (e Entry) with(evidence Evidence, at time.Time) Entry {
	if evidence&Released != 0 { // a final report in the node's name
		e = Entry{
			ID: e.ID, Region: e.Region, Address: e.Address, At: max(at.UnixMilli(), e.version()+1), Leaving: true, Stopped: true,
			Evidence: e.Evidence, ClearedBefore: e.ClearedBefore, Protocol: e.Protocol,
			Store: e.Store, Former: e.Former,
		}
	}
	e.Evidence, e.EvidenceAt = e.Evidence|evidence, max(at.UnixMilli(), e.version())
	return e
}

// merge combines two entries of a node. The later report counts, and voids the evidence from before it.
func merge(a, b Entry) Entry {
	if cmp.Or(cmp.Compare(a.version(), b.version()), cmp.Compare(a.StartedAt, b.StartedAt), cmp.Compare(a.At, b.At)) < 0 {
		a, b = b, a
	}
	if a.version() == b.version() {
		a.LeftAt = max(a.LeftAt, b.LeftAt)
	}
	if a.StartedAt == b.StartedAt { // another process may run an earlier release
		a.Protocol = max(a.Protocol, b.Protocol)
	}
	if a.StartedAt == b.StartedAt && a.Store == "" { // v0.13.0 has relayed it
		a.Store, a.Transcripts, a.UncopiedTranscripts = b.Store, b.Transcripts, b.UncopiedTranscripts
		a.CopiesTranscripts, a.AtHolder = b.CopiesTranscripts, b.AtHolder
	}
	a.Former = formerStores(a, b)
	if a.StartedAt <= b.StartedAt { // a later process may use another Valkey, with another clock
		a.ClearedBefore = max(a.ClearedBefore, b.ClearedBefore)
	}
	if b.EvidenceAt >= a.version() {
		a.Evidence, a.EvidenceAt = a.Evidence|b.Evidence, max(a.EvidenceAt, b.EvidenceAt)
	}
	return a
}

// Age returns the time since the entry was made.
func (e Entry) Age(now time.Time) time.Duration { return max(now.Sub(time.UnixMilli(e.At)), 0) }

// Fresh reports whether the node may still be running. An entry needs two exchanges to reach all nodes of another region.
func (e Entry) Fresh(now time.Time) bool { return e.Age(now) < 3*fullInterval }

// Latest returns the latest entry of each node, ordered by ID. It reorders its argument.
func Latest(entries []Entry) []Entry {
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(b.At, a.At)) })
	return slices.CompactFunc(entries, func(a, b Entry) bool { return a.ID == b.ID })
}

// LastOf returns the latest entry of a region's nodes.
func LastOf(entries []Entry, region string) (last Entry, ok bool) {
	for _, e := range entries {
		if e.Region == region && e.At >= last.At {
			last, ok = e, true
		}
	}
	return last, ok
}
