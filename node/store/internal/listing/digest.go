package listing

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Digest is the stored form of a store.Digest, with what a filter needs to skip the job. It has a fixed part with the
// offsets below, then the start of the failure reason, and then the start of the idempotency key.
type Digest []byte

const (
	atFlags     = 0
	atWebhook   = 1 // an index of webhookStates
	atStatus    = 2 // 2 bytes
	atTimes     = 4 // 8 bytes each: EndedAt, MinExpiry, ExpiresAt and KeyUntil
	atTenant    = 36
	atKey       = 44
	atBytes     = 52
	atHashes    = 56 // 4 bytes each: the target, the receiver and the order key
	atRoute     = 68
	atReasonLen = 72
	atText      = 73

	maxReason = 24
	maxKey    = 64
	// MaxDigestBytes is the size of the largest Digest.
	MaxDigestBytes = atText + maxReason + maxKey

	flagFailed   = 1
	flagRedriven = 2
	flagRecord   = 4
	flagAttached = 8
	flagInternal = 16
	flagCleaned  = 32

	// jobOverhead is about what a store needs for a job besides its text and bodies.
	jobOverhead = 600
)

// webhookStates is in the order of the stored numbers.
var webhookStates = [...]job.WebhookState{
	job.WebhookNone, job.WebhookPending, job.WebhookDelivered, job.WebhookSkipped, job.WebhookRejected, job.WebhookFailed,
}

// AppendDigest appends the digest of an ended job to b, which must be empty.
func AppendDigest(b []byte, s job.Snapshot) Digest {
	state, request := &s.State, &s.Job.Request
	var flags byte
	if state.Status == job.Failed {
		flags |= flagFailed
	}
	if !state.RedrivenAs.IsZero() {
		flags |= flagRedriven
	}
	if s.Job.IsRecord() {
		flags |= flagRecord
	}
	if request.Attached {
		flags |= flagAttached
	}
	if !s.Job.InLedger(*state) {
		flags |= flagInternal
	}
	b = binary.BigEndian.AppendUint16(append(b, flags, 0), uint16(state.LatestStatus()))
	for _, ms := range [...]int64{state.EndedAt, state.MinExpiry(), state.ExpiresAt, keyUntil(s)} {
		b = binary.BigEndian.AppendUint64(b, uint64(ms))
	}
	b = binary.BigEndian.AppendUint64(b, request.Key().Tenant())
	b = binary.BigEndian.AppendUint64(b, request.Key().Hash().Prefix())
	b = binary.BigEndian.AppendUint32(b, uint32(min(storedBytes(s), math.MaxUint32)))
	var receiver string
	if s.Job.HasWebhook() {
		receiver = job.Lane{Target: job.TargetOf(request.WebhookURL)}.Host()
	}
	for _, text := range [...]string{job.Lane{Target: request.Target()}.Host(), receiver, request.OrderKey, request.Route} {
		b = binary.BigEndian.AppendUint32(b, hash(text))
	}
	reason := start(state.Reason, maxReason)
	b = append(append(b, byte(len(reason))), reason...)
	if !request.Attached { // no filter selects a random key
		b = append(b, start(request.KeyName, maxKey)...)
	}
	return Digest(b).WithWebhook(s.Webhook.Phase())
}

func keyUntil(s job.Snapshot) int64 {
	switch {
	case s.Job.Request.Attached || !s.Job.HasKey():
		return 0
	case s.State.KeyLapsed:
		return s.State.KeyUntil
	default:
		return max(s.State.KeyUntil, s.State.MinExpiry())
	}
}

func storedBytes(s job.Snapshot) int64 {
	n := int64(jobOverhead + TextBytes(s.Job) + len(s.Job.Request.Body))
	if result := s.State.Result; result != nil {
		n += int64(len(result.Body))
		if result.KeptWhole() || s.Webhook.State.Owable() {
			n += result.Length
		}
	}
	return n
}

func hash(text string) uint32 { return uint32(xxhash.Sum64String(text)) }

func start(text string, limit int) string { return text[:min(len(text), limit)] }

// WithWebhook changes the state of the webhook in place, and returns d.
func (d Digest) WithWebhook(state job.WebhookState) Digest {
	d[atWebhook] = byte(max(slices.Index(webhookStates[:], state), 0))
	return d
}

// Cleaned sets store.Digest.Cleaned in place, and returns d.
func (d Digest) Cleaned() Digest {
	d[atFlags] |= flagCleaned
	return d
}

// Valid reports whether the other methods can read d.
func (d Digest) Valid() bool {
	return len(d) >= atText && len(d) >= atText+int(d[atReasonLen]) && int(d[atWebhook]) < len(webhookStates)
}

// Decode returns the digest of the job with the given ID.
func (d Digest) Decode(id job.ID) store.Digest {
	return store.Digest{
		ID: id, EndedAt: d.time(0), MinExpiry: d.time(1), ExpiresAt: d.time(2), KeyUntil: d.time(3),
		Tenant: binary.BigEndian.Uint64(d[atTenant:]), Bytes: int64(binary.BigEndian.Uint32(d[atBytes:])),
		Status: d.status(), Webhook: d.webhook(), Key: binary.BigEndian.Uint64(d[atKey:]), IsRecord: d[atFlags]&flagRecord != 0,
		Attached: d[atFlags]&flagAttached != 0, Internal: d[atFlags]&flagInternal != 0, Route: binary.BigEndian.Uint32(d[atRoute:]),
		Cleaned: d[atFlags]&flagCleaned != 0, Redriven: d[atFlags]&flagRedriven != 0,
	}
}

func (d Digest) time(i int) int64          { return int64(binary.BigEndian.Uint64(d[atTimes+8*i:])) }
func (d Digest) webhook() job.WebhookState { return webhookStates[d[atWebhook]] }
func (d Digest) latestStatus() int         { return int(binary.BigEndian.Uint16(d[atStatus:])) }

func (d Digest) status() job.Status {
	if d[atFlags]&flagFailed != 0 {
		return job.Failed
	}
	return job.Completed
}

// Unsuccessful reports whether the job has failed or got no 2xx, or its webhook has failed or was rejected.
func (d Digest) Unsuccessful() bool {
	return d.status() == job.Failed || d.latestStatus()/100 != 2 || d.webhook().Owable()
}

// MayMatch returns false only for a job that does not meet a query or its hints. It ignores the user.
func (d Digest) MayMatch(q *store.Query) bool {
	h, ended, keyAt := &q.Hints, d.time(0), atText+int(d[atReasonLen])
	return (q.Status == "" || q.Status == d.status()) && (q.Webhook == "" || q.Webhook == d.webhook()) &&
		(h.MaxStatus == 0 || h.MinStatus <= d.latestStatus() && d.latestStatus() <= h.MaxStatus) &&
		(ended == 0 || ended >= h.Since && (h.Until == 0 || ended < h.Until)) &&
		(!h.Redrivable || d[atFlags]&flagRedriven == 0) && (!h.Unsuccessful || d.Unsuccessful()) &&
		hasPrefix(d[atText:keyAt], start(h.Reason, maxReason)) && hasPrefix(d[keyAt:], start(h.KeyPrefix, maxKey)) &&
		d.mayHave(0, q.Target) && d.mayHave(1, h.Receiver) && d.mayHave(2, h.OrderKey)
}

func (d Digest) mayHave(i int, text string) bool {
	return text == "" || hash(text) == binary.BigEndian.Uint32(d[atHashes+4*i:])
}

func hasPrefix(text []byte, prefix string) bool {
	return len(text) >= len(prefix) && string(text[:len(prefix)]) == prefix
}
