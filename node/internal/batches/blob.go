package batches

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// partBytes is the size of each part of a blob but the last. It is part of the stored format. Larger parts make the
	// buffers of a compaction grow.
	partBytes = 32 << 10
	// partsPerWrite is how many parts share a sync.
	partsPerWrite = 32
)

// blob names stored content of any size.
type blob struct {
	Name  string `cbor:"1,keyasint"`
	Bytes int64  `cbor:"2,keyasint"`
}

func (b blob) part(n int64) job.Key {
	return job.Key{UserID: partsUser, Name: b.Name + "/" + strconv.FormatInt(n, 10)}
}

func (b blob) parts() (keys []job.Key) {
	for n := int64(0); n*partBytes < b.Bytes; n++ {
		keys = append(keys, b.part(n))
	}
	return keys
}

// restOf returns the blob that continues a result's body. It is empty if the body is whole.
func restOf(r *job.Result) blob {
	if r == nil || r.Rest == "" {
		return blob{}
	}
	return blob{Name: r.Rest, Bytes: r.Length - int64(len(r.Body))}
}

// StoreRest implements worker.Config.StoreRest. The response is paid for, so it waits in memory while the disk is full.
func (s *Service) StoreRest(ctx context.Context, j *job.Job, rest io.Reader) (name string, size int64, err error) {
	w := s.newBlobWriter(time.UnixMilli(j.Request.BatchLine.KeepUntil))
	for more := true; more && err == nil; {
		if more, err = w.readPart(rest); err == nil && more {
			err = w.flush(ctx, partsPerWrite)
		}
		if errors.Is(err, store.ErrFull) { // keep reading, because a target closes a connection that stalls
			err = dispatch.LeaseOf(ctx).Take(ctx, int64(len(w.pending)+1)*partBytes)
		}
	}
	for err == nil && len(w.pending) > 0 {
		if err = w.flush(ctx, 1); errors.Is(err, store.ErrFull) {
			ctxtime.Sleep(ctx, spaceInterval)
			err = ctx.Err()
		}
	}
	if err != nil {
		s.discard(ctx, w.blob)
		return "", 0, err
	}
	return w.Name, w.Bytes, nil
}

// writeBlob stores content until the given time. It calls admit with the size of each part. After an error it keeps nothing.
func (s *Service) writeBlob(ctx context.Context, content io.Reader, until time.Time, admit func(bytes int64) error) (_ blob, err error) {
	w := s.newBlobWriter(until)
	for more := true; more && err == nil; {
		before := w.Bytes
		if more, err = w.readPart(content); err == nil {
			err = admit(w.Bytes - before)
		}
		if err == nil {
			err = w.flush(ctx, partsPerWrite)
		}
	}
	if err == nil {
		err = w.flush(ctx, 1)
	}
	if err != nil {
		s.discard(ctx, w.blob)
		return blob{}, err
	}
	return w.blob, nil
}

// blobWriter stores a new blob.
type blobWriter struct {
	blob
	records *Records
	until   time.Time
	pending []store.Handed // the parts that are not stored yet
}

func (s *Service) newBlobWriter(until time.Time) *blobWriter {
	return &blobWriter{Name: rand.Text(), records: &s.Records, until: until}
}

// readPart adds the next part of content to the pending ones. It reports whether another may follow.
func (w *blobWriter) readPart(content io.Reader) (more bool, err error) {
	var part bytes.Buffer
	part.Grow(partBytes + bytes.MinRead)
	n, err := part.ReadFrom(io.LimitReader(content, partBytes))
	if err == nil && n > 0 {
		w.pending = append(w.pending, finished(newRecord(w.part(w.Bytes/partBytes), w.Name, part.Bytes()), w.until))
		w.Bytes += n
	}
	return n == partBytes, err
}

// flush stores pending parts for as long as there are at least so many. A part that was not stored stays pending.
func (w *blobWriter) flush(ctx context.Context, atLeast int) error {
	for len(w.pending) >= atLeast {
		n := min(len(w.pending), partsPerWrite)
		if err := w.records.put(ctx, w.pending[:n]...); err != nil {
			return err
		}
		w.pending = slices.Delete(w.pending, 0, n)
	}
	return nil
}

// discard deletes a blob to which nothing refers. If that fails, the blob stays until it expires.
func (s *Service) discard(ctx context.Context, b blob) {
	if err := s.Records.remove(context.WithoutCancel(ctx), b.parts()...); err != nil {
		s.Logger.WarnContext(ctx, "failed to delete an incomplete file", "error", err)
	}
}

// blobReader reads a blob, one part at a time.
type blobReader struct {
	service *Service
	ctx     context.Context
	blob    blob
	next    int64  // the part after unread
	unread  []byte // of the current part
}

func (s *Service) readBlob(ctx context.Context, b blob) io.Reader {
	return &blobReader{service: s, ctx: ctx, blob: b}
}

// Read implements io.Reader.
func (r *blobReader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		if r.next*partBytes >= r.blob.Bytes {
			return 0, io.EOF
		}
		found, err := r.service.lookUp(r.ctx, query{Keys: []job.Key{r.blob.part(r.next)}})
		if found[0].Job == nil {
			return 0, notOnAnyNode("a part of the file", err)
		}
		r.unread = found[0].Job.Request.Body
		r.next++
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// notOnAnyNode returns the fault for data that must exist, but that no node has returned. cause may be nil.
func notOnAnyNode(what string, cause error) error {
	if errors.Is(cause, context.Canceled) {
		return cause
	}
	return &fault.Error{
		Kind: fault.Unavailable, Detail: what + " is on no node that responds; try again when all nodes are running", RetryAfter: time.Second, Err: cause,
	}
}
