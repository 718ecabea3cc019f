package batches

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// An ID is a prefix and idBytes in hexadecimal. The output and error files of a batch have the batch's digits and a suffix.
const (
	batchPrefix, filePrefix    = "batch_aq", "file-aq"
	outputSuffix, errorsSuffix = "-output", "-errors"
	deletedPrefix              = "deleted/" // starts the name of a tombstone
)

// IsFileID reports whether id has the form of the IDs that a Service gives to files.
func IsFileID(id string) bool { return hasForm(id, filePrefix) || batchOfFile(id) != "" }

// IsBatchID reports whether id has the form of the IDs that a Service gives to batches.
func IsBatchID(id string) bool { return hasForm(id, batchPrefix) }

func hasForm(id, prefix string) bool {
	digits, ok := strings.CutPrefix(id, prefix)
	return ok && len(digits) == 2*idBytes && strings.Trim(digits, "0123456789abcdef") == ""
}

func randomID(prefix string) string { return prefix + hex.EncodeToString(hashParts(rand.Text())) }

// batchOfFile returns the ID of the batch whose output or error file has the given ID, or "".
func batchOfFile(id string) string {
	for _, suffix := range [...]string{outputSuffix, errorsSuffix} {
		if file, ok := strings.CutSuffix(id, suffix); ok && hasForm(file, filePrefix) {
			return batchPrefix + strings.TrimPrefix(file, filePrefix)
		}
	}
	return ""
}

// Owner identifies who has made a file or a batch. As a filter, it matches an object that has each of its non-empty fields, so the
// zero Owner matches all. An object that does not match is not found.
type Owner struct {
	Route string `cbor:"1,keyasint"`
	User  string `cbor:"2,keyasint"`
	// Credentials is a hash of the API key and the other credentials with which the object was made.
	Credentials string `cbor:"3,keyasint"`
}

func (o Owner) matches(maker Owner) bool {
	return maker == Owner{cmp.Or(o.Route, maker.Route), cmp.Or(o.User, maker.User), cmp.Or(o.Credentials, maker.Credentials)}
}

// header describes an input file or a batch. It is the body of a record and never changes. Its times are in Unix ms.
type header struct {
	ID        string `cbor:"1,keyasint"`
	Owner     Owner  `cbor:"2,keyasint"`
	CreatedAt int64  `cbor:"3,keyasint"`
	// Content is the input file, whose parts expire at ContentUntil.
	Content      blob  `cbor:"4,keyasint"`
	ContentUntil int64 `cbor:"5,keyasint"`
	// Keep is how long a file is kept from its creation, and a batch from its end.
	Keep time.Duration `cbor:"6,keyasint"`
	// Deleted marks a tombstone. It has only the fields that are needed to find the object's data and its position in a list.
	Deleted  bool   `cbor:"7,keyasint,omitempty"`
	Filename string `cbor:"8,keyasint,omitempty"`

	// The following fields are set only for a batch. See Spec.

	InputFileID string                `cbor:"9,keyasint,omitempty"`
	Endpoint    string                `cbor:"10,keyasint,omitempty"`
	Path        string                `cbor:"11,keyasint,omitempty"`
	Query       string                `cbor:"12,keyasint,omitempty"`
	Headers     []job.Header          `cbor:"13,keyasint,omitempty"`
	WindowText  string                `cbor:"14,keyasint,omitempty"`
	Deadline    int64                 `cbor:"15,keyasint,omitempty"` // the end of the completion window
	Metadata    map[string]string     `cbor:"16,keyasint,omitempty"`
	Lines       int                   `cbor:"17,keyasint,omitempty"`
	Model       string                `cbor:"18,keyasint,omitempty"`
	Invalid     []batchwire.LineError `cbor:"19,keyasint,omitempty"` // why the batch has failed without any line
}

func headerKey(id string) job.Key    { return job.Key{UserID: headersUser, Name: id} }
func tombstoneKey(id string) job.Key { return headerKey(deletedPrefix + id) }

// lineKey returns the idempotency key of a line's job.
func (h *header) lineKey(n int) job.Key {
	return job.Key{UserID: h.Owner.User, Name: h.ID + "/" + strconv.Itoa(n)}
}

func (h *header) lineKeys(lines []int) []job.Key {
	keys := make([]job.Key, len(lines))
	for i, n := range lines {
		keys[i] = h.lineKey(n)
	}
	return keys
}

// resultsUntil returns when the jobs of a batch expire, which is not before the batch does.
func (h *header) resultsUntil() time.Time { return time.UnixMilli(h.Deadline).Add(h.Keep) }

// resultFileID returns the ID of a batch's output or error file.
func (h *header) resultFileID(suffix string) string {
	return filePrefix + strings.TrimPrefix(h.ID, batchPrefix) + suffix
}

// record returns the record that stores the header.
func (h *header) record() *job.Job {
	key := headerKey(h.ID)
	if h.Deleted {
		key = tombstoneKey(h.ID)
	}
	return newRecord(key, h.Owner.User, encode(h))
}

// tombstone returns the record that marks id as deleted. id is that of the header, or of one of its batch's result files.
func (o *object) tombstone(id string) store.Handed {
	t := header{ID: id, Owner: o.Owner, CreatedAt: o.createdAt(id), Content: o.Content, Lines: o.Lines, Deleted: true}
	return finished(t.record(), time.Now().Add(2*Retention)) // outlasts every copy of the data
}

// object is a header with the state of its record.
type object struct {
	header
	progress
	record job.Snapshot
}

func (o *object) ended() bool { return o.record.State.Phase().Ended() }

// expiresAt returns when a file, or a batch that has ended, is no longer found.
func (o *object) expiresAt() time.Time {
	if !IsBatchID(o.ID) {
		return time.UnixMilli(o.CreatedAt).Add(o.Keep)
	}
	return time.UnixMilli(min(o.record.State.EndedAt, o.Deadline)).Add(o.Keep)
}

func (o *object) expired() bool { return o.ended() && !time.Now().Before(o.expiresAt()) }

func decodeObject(s job.Snapshot) (*object, error) {
	o := &object{record: s}
	err := decode(s.Job.Request.Body, &o.header)
	if err == nil && s.State.Progress != nil {
		err = decode(s.State.Progress, &o.progress)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: the header of %s: %w", store.ErrCorrupt, s.Job.Request.KeyName, err)
	}
	return o, nil
}

// encode returns a value of this package in CBOR.
func encode(v any) []byte {
	data, _ := cbor.Marshal(v) // the types have no value that fails
	return data
}

func decode(data []byte, v any) error {
	mode, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // strings from targets and clients may be invalid UTF-8
	if err != nil {
		return err
	}
	return mode.Unmarshal(data, v)
}
