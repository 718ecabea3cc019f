package dispatch

import (
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// initialBufferBytes is the first buffer for a body of unknown length.
const initialBufferBytes = 512

// leastSendTimeout is the shortest time after which a server usually drops a client that does not read.
const leastSendTimeout = 5 * time.Second

// errNoRoom ends an attempt whose response is of no use unless it is whole. The cause Unsendable rules out a retry.
var errNoRoom = errors.New("the node had neither disk space nor memory for the whole response")

// bodyReader reads the response body of one attempt.
//
// A large body goes to a file as it arrives, and reserves its exact size only after its end. If the disk has no room,
// the rest goes to memory. If there is no memory either, the body is cut, because an error would repeat the request.
type bodyReader struct {
	ctx      context.Context
	deadline time.Time // of the attempt; zero for none
	lease    *Lease
	files    *tempfile.Dir
	// relayed is set if a client reads along, whose response must not pause for long.
	relayed bool
	// optional is set if a large body is not worth memory while it arrives. It is cut if the disk has no room.
	optional bool

	file      *tempfile.Body // the start of a large body, or nil
	buf       []byte         // what follows the file
	truncated bool           // the body goes on, or may
	waited    time.Duration  // for memory, while the body arrived
}

func (r *bodyReader) size() int64 { return r.file.Size() + int64(len(r.buf)) }

// readAll reads and closes a body, and returns at most limit bytes of it. A negative limit means no limit.
func (r *bodyReader) readAll(resp *http.Response, limit int64) ([]byte, error) {
	if resp.Body == http.NoBody {
		return nil, nil
	}
	err := r.receive(resp.Body, resp.ContentLength, limit)
	_ = resp.Body.Close() // the body or its read error is already known
	if err != nil {
		return nil, err
	}
	return r.load(limit)
}

// receive reads a body of the stated length until it ends, exceeds limit or has no room.
func (r *bodyReader) receive(src io.Reader, length, limit int64) error {
	most := int64(math.MaxInt64) // one byte more than the body may have, which shows whether it goes on
	if limit >= 0 && limit < most {
		most = limit + 1
	}
	first := int64(initialBufferBytes)
	if length >= 0 {
		most = min(most-1, length) + 1
		first = tempfile.SmallBytes + 1
	}
	r.buf = make([]byte, 0, min(first, most))
	for r.size() < most && (len(r.buf) < cap(r.buf) || r.makeRoom(most)) {
		free := r.buf[len(r.buf):cap(r.buf)]
		n, err := src.Read(free[:min(int64(len(free)), most-r.size())])
		r.buf = r.buf[:len(r.buf)+n]
		if err == io.EOF && r.size() < most { // a wrapped io.EOF is a body that broke off
			return nil
		}
		if err != nil && r.size() < most {
			if !r.waitExplainsError() {
				return err
			}
			break
		}
	}
	r.truncated = true
	return r.interruption()
}

// waitExplainsError reports whether the wait for memory has used up the attempt's time, or the target's patience.
func (r *bodyReader) waitExplainsError() bool {
	timedOut := !r.deadline.IsZero() && time.Until(r.deadline) < deadlineSlack
	return r.waited >= leastSendTimeout || r.waited > 0 && timedOut
}

// makeRoom empties or grows the full buffer, for a body of at most the given size. It returns false if it cannot.
func (r *bodyReader) makeRoom(most int64) bool {
	rest := most - r.file.Size()
	next := min(2*int64(cap(r.buf)), rest)
	switch {
	case r.size() <= tempfile.SmallBytes:
		if next >= tempfile.SmallBytes {
			next = min(tempfile.SmallBytes+1, rest)
		}
	case r.spill():
		return true
	case r.optional:
		return false
	case !r.lease.tryTake(next) && !r.await(most): // with its largest size reserved, a body needs no second wait
		return false
	}
	r.buf = append(make([]byte, 0, next), r.buf...)
	return true
}

// spill moves the buffer's content to the file, and reports whether there was room.
func (r *bodyReader) spill() bool {
	var err error
	if r.file == nil {
		r.file, err = r.files.Store(r.buf)
	} else {
		err = r.file.Append(r.buf)
	}
	if err != nil {
		return false
	}
	if cap(r.buf) > tempfile.PieceBytes {
		r.buf = make([]byte, 0, tempfile.PieceBytes)
	}
	r.buf = r.buf[:0]
	return true
}

// await waits for memory until the attempt's deadline, and reports whether it got it.
func (r *bodyReader) await(bytes int64) bool {
	ctx := r.ctx
	if !r.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, r.deadline)
		defer cancel()
	}
	if r.relayed {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.relayedWait())
		defer cancel()
	}
	began := time.Now()
	err := r.lease.Take(ctx, bytes)
	r.waited += time.Since(began)
	return err == nil
}

// relayedWait returns how long a response may pause while a client reads along, without ending early for that client.
func (r *bodyReader) relayedWait() time.Duration {
	wait := leastSendTimeout - time.Second
	if !r.deadline.IsZero() {
		wait = min(wait, time.Until(r.deadline)/4)
	}
	return wait
}

// load returns what receive has read, and at most keep bytes of a truncated body unless keep is negative. Its wait for
// memory has no deadline, because the target has done its part.
func (r *bodyReader) load(keep int64) ([]byte, error) {
	if !r.truncated && r.file == nil {
		return r.buf, nil
	}
	size := r.size()
	if r.truncated && keep >= 0 && keep < size {
		size = keep + 1
	}
	if r.file != nil && r.file.Append(r.buf) == nil {
		r.buf = nil // a thousand bodies may wait for memory
	}
	body := r.buf
	if r.file != nil {
		if size > tempfile.SmallBytes+1 && r.lease.Take(r.ctx, size) != nil {
			return nil, r.interruption()
		}
		body = make([]byte, size)
		onDisk := min(size, r.file.Size())
		if _, err := r.file.Reader().ReadAt(body[:onDisk], 0); err != nil {
			return nil, &egress.Error{Cause: egress.Unsendable, Sent: true, Err: err}
		}
		copy(body[onDisk:], r.buf)
	}
	if r.truncated {
		body, _ = job.Cut(body, int(max(size-1, 0))) // the last byte shows whether a character is complete
	}
	return body, nil
}

// interruption returns the error of an attempt that a shutdown or a cancellation has ended, and nil for any other.
func (r *bodyReader) interruption() error {
	if r.ctx.Err() == nil {
		return nil
	}
	return &egress.Error{Cause: egress.Canceled, Sent: true, Err: context.Cause(r.ctx)}
}
