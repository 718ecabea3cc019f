package results

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// source identifies the writer of a value to other readers of the database.
const source = "aquifer"

// entry is the JSON value stored for an idempotency key. Every node treats an entry without a job ID as a miss.
// promoteScript relies on the order of the fields.
type entry struct {
	JobID string `json:"job_id,omitempty"`
	// Claim is the ID of a job that is about to be stored. JobID is empty while Claim is set.
	Claim      string     `json:"claim,omitempty"`
	Instance   string     `json:"instance,omitempty"` // Config.Instance of the node that made the claim
	Status     job.Status `json:"status,omitempty"`
	RecordedAt int64      `json:"recorded_at,omitempty"` // Unix ms
	Source     string     `json:"source,omitempty"`
	ResultKey  string     `json:"result_key,omitempty"`
	// User is the hash of the user ID. It distinguishes two keys with the same wire hash. It is empty for a shared key and in
	// entries from nodes that do not write it.
	User string `json:"user,omitempty"`
	// Payload is the request's payload hash, used to detect a different request under the same key. It is empty in entries from
	// nodes that do not write it.
	Payload string `json:"payload,omitempty"`
	// Fingerprint is the request's job.Request.Fingerprint. It is empty in entries from v0.13.0.
	Fingerprint string `json:"fingerprint,omitempty"`
}

// result is the JSON value stored for a job's result.
type result struct {
	JobID          string     `json:"job_id"`
	Status         job.Status `json:"status"`
	ResponseStatus int        `json:"response_status,omitempty"`
	ContentType    string     `json:"content_type,omitempty"`
	Body           string     `json:"body,omitempty"`
	BodyEncoding   string     `json:"body_encoding,omitempty"`
	BodyTruncated  bool       `json:"body_truncated,omitempty"`
	Reason         string     `json:"reason,omitempty"`
	RecordedAt     int64      `json:"recorded_at"` // Unix ms
	Source         string     `json:"source"`
	User           string     `json:"user,omitempty"`
}

// userOf returns the hash of the key's user ID, or "" for a shared key.
func userOf(key job.Key) string {
	if key.Scope == job.ScopeShared {
		return ""
	}
	sum := sha256.Sum256([]byte(key.UserID))
	return hex.EncodeToString(sum[:])
}

// userMatches reports whether a stored value with this user hash belongs to key. An empty hash matches every key.
func userMatches(user string, key job.Key) bool { return user == "" || user == userOf(key) }

// parseEntry decodes an entry. It returns false if the text is invalid or belongs to another user.
func parseEntry(text string, key job.Key) (e entry, ok bool) {
	if json.Unmarshal([]byte(text), &e) != nil {
		return entry{}, false
	}
	return e, userMatches(e.User, key)
}

func (r *Region) key(k job.Key) string       { return r.cfg.Prefix + nameOf(k) }
func (r *Region) resultKey(k job.Key) string { return r.cfg.ResultPrefix + nameOf(k) }

// nameOf returns the name of a key's values, without their prefix. No two keys have the same name.
func nameOf(k job.Key) string {
	if isAmbiguous(k) {
		return k.WireHash() + ":" + userOf(k)
	}
	return k.WireHash()
}

// isAmbiguous reports whether a key has the wire hash of a key whose user ID is shorter. See mirror.go.
func isAmbiguous(k job.Key) bool { return strings.Contains(k.UserID, ":") }

// hashesOf returns the hashes for a request's entry. The fingerprint of a route's call stays unknown: its body may be
// large, and a node that finds the call only here cannot check the credentials of an inexact repeat.
func hashesOf(r *job.Request) job.Hashes {
	if r.Route != "" {
		return job.Hashes{Payload: r.Payload()}
	}
	return r.Hashes()
}

// entryOf returns the entry for a stored job.
func (r *Region) entryOf(j *job.Job, status job.Status) entry {
	key, hashes := j.Request.Key(), hashesOf(&j.Request)
	e := entry{
		JobID: j.ID.String(), Status: status, RecordedAt: time.Now().UnixMilli(), Source: source, User: userOf(key),
		Payload: hex.EncodeToString(hashes.Payload[:]), Fingerprint: hex.EncodeToString(hashes.Fingerprint[:]),
	}
	if r.cfg.Results && status.Ended() {
		e.ResultKey = r.resultKey(key)
	}
	return e
}

// Snapshot returns the JSON result of a finished job, with at most maxBytes of the response body. If the body in s is truncated,
// the caller may pass the complete body as payload. Otherwise payload is nil.
func Snapshot(s job.Snapshot, payload []byte, maxBytes int) string {
	key := s.Job.Request.Key()
	v := result{
		JobID: s.Job.ID.String(), Status: s.State.Phase(), ResponseStatus: s.State.ResponseStatus(), Reason: s.State.Reason,
		RecordedAt: s.State.EndedAt, Source: source, User: userOf(key),
	}
	if answer := s.State.Result; answer != nil {
		kept := *answer
		if payload != nil {
			kept.Body, kept.Truncated = payload, false
		}
		body, cut := job.Cut(kept.Body, maxBytes)
		kept.Body, kept.Truncated = body, kept.Truncated || cut
		shown := kept.Show(nil)
		v.ContentType, v.Body, v.BodyEncoding, v.BodyTruncated = kept.ContentType, shown.Body, shown.BodyEncoding, shown.BodyTruncated
	}
	return marshal(v)
}

// marshal encodes a struct of strings, numbers and booleans as JSON.
func marshal(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		return "{}"
	}
	return string(text)
}
