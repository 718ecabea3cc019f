package api

import (
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

const (
	// bodyTimeout bounds the time from a request's headers to the end of its body, except for a slowBody. Per-read timers
	// would let a client trickle for hours.
	bodyTimeout = time.Minute
	// initialBufferBytes fits most requests without growing.
	initialBufferBytes = 4 << 10
	// maxPooledBufferBytes is the size of the largest buffer that is reused, so that a few large bodies do not pin memory
	// forever. Larger buffers need a reservation from Config.Memory.
	maxPooledBufferBytes = 64 << 10
)

func (h *handler) buffer() *[]byte {
	if b, ok := h.bodies.Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, 0, initialBufferBytes)
	return &b
}

func (h *handler) release(b *[]byte) {
	if cap(*b) <= maxPooledBufferBytes {
		*b = (*b)[:0]
		h.bodies.Put(b)
		return
	}
	h.Memory.Release(reserved(cap(*b)))
}

// reserved returns the number of bytes to reserve for a buffer of this size.
func reserved(size int) int64 {
	if size <= maxPooledBufferBytes {
		return 0
	}
	return int64(size)
}

// readBody reads the decoded body of a request into b. The buffer grows as the bytes arrive, up to the size
// limit. Errors are faults.
func (h *handler) readBody(w http.ResponseWriter, r *http.Request, b *[]byte) error {
	if err := h.readRawBody(w, r, b, h.bodyLimit(r)); err != nil {
		return err
	}
	return h.decodeBody(r.Header, b)
}

// readParsed is readBody for JSON that the caller decodes into maps, and which may then take 50 times its size. It charges that to memory.
func (h *handler) readParsed(w http.ResponseWriter, r *http.Request, b *[]byte, memory *bodymem.Account) error {
	if err := h.readBody(w, r, b); err != nil {
		return err
	}
	return memory.Add(bodymem.Measure(*b).Bytes)
}

// readRawBody is readBody without decoding. A limit of 0 means no limit.
func (h *handler) readRawBody(w http.ResponseWriter, r *http.Request, b *[]byte, limit int64) error {
	// The error is ignored: a transport without deadlines, such as an in-process one, has no slow clients.
	rc := http.NewResponseController(w)
	deadline := time.Now().Add(bodyTimeout)
	_ = rc.SetReadDeadline(deadline)
	src, atPort := r.Body, forwarded.AtPort(r.Context())
	if atPort {
		src = newSlowBody(r, rc, deadline)
	}
	if limit > 0 {
		if r.ContentLength > limit {
			return tooLarge(limit, r.ContentLength)
		}
		src = http.MaxBytesReader(w, src, limit)
	}
	if err := h.readAll(src, b); err != nil {
		// Keep the deadline, because the server discards the rest of the body before it closes the connection.
		if atPort && errors.Is(err, os.ErrDeadlineExceeded) {
			return fault.Wrap(fault.Invalid, err, "the body must keep arriving, without a pause of a minute, and be whole within an hour")
		}
		return h.bodyFault(err)
	}
	_ = rc.SetReadDeadline(time.Time{})
	return nil
}

func (h *handler) readAll(src io.Reader, b *[]byte) error {
	for {
		if len(*b) == cap(*b) {
			if err := h.grow(b); err != nil {
				return err
			}
		}
		n, err := src.Read((*b)[len(*b):cap(*b)])
		*b = (*b)[:len(*b)+n]
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// grow makes a full buffer larger.
func (h *handler) grow(b *[]byte) error {
	size := h.nextBufferSize(cap(*b))
	if more := reserved(size) - reserved(cap(*b)); more > 0 {
		if err := h.Memory.Reserve(more); err != nil {
			return err
		}
	}
	full := *b
	*b = append(make([]byte, 0, size), full...)
	if reserved(cap(full)) == 0 && reserved(size) > 0 { // the next large body can skip the small sizes
		h.release(new(full))
	}
	return nil
}

// nextBufferSize returns the size that a full buffer grows to. The size doubles up to the body limit plus one byte, which
// lets the last read detect the end of the body.
func (h *handler) nextBufferSize(size int) int {
	if h.MaxBodyBytes > 0 && int64(size) <= h.MaxBodyBytes {
		return int(min(2*int64(size), h.MaxBodyBytes+1))
	}
	return 2 * size
}

func (h *handler) bodyFault(err error) error {
	var large *http.MaxBytesError
	var refused *fault.Error
	switch {
	case errors.As(err, &refused):
		return refused
	case errors.As(err, &large):
		return tooLarge(large.Limit, 0)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fault.Wrap(fault.Invalid, err, "the body must arrive within "+seconds(bodyTimeout)+" s")
	default:
		return fault.Wrap(fault.Invalid, err, "the body could not be read")
	}
}

// tooLarge returns the fault for an oversized body. size is 0 if the body's length is unknown.
func tooLarge(limit, size int64) error {
	e := fault.New(fault.TooLarge, "the body must not be larger than %d bytes", limit)
	e.Limit = &fault.Limit{Reason: "body_bytes", Limit: limit, Current: size}
	return e
}
