package pebblestore

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// recordVersion is the first byte of every record. It is followed by the value as CBOR with integer keys, and then by the
// eight-byte sequence number of the queue entry. The sequence number comes last because the committer assigns it after the rest is
// encoded.
const recordVersion = 1

// attempt is the stored form of openattempt.Record. An unqueued job has no deadline key either.
type attempt struct {
	Number    int   `cbor:"1,keyasint"`
	StartedAt int64 `cbor:"2,keyasint"` // Unix ms
	Direct    bool  `cbor:"3,keyasint,omitempty"`
	Unqueued  bool  `cbor:"4,keyasint,omitempty"`
}

// stateSummary is a part of job.State that is cheap to decode.
type stateSummary struct {
	Status    job.Status `cbor:"1,keyasint"`
	ExpiresAt int64      `cbor:"10,keyasint"`
}

// codec encodes and decodes records. It is safe for concurrent use.
type codec struct {
	enc cbor.UserBufferEncMode
	dec cbor.DecMode
}

func newCodec() (codec, error) {
	enc, err := cbor.EncOptions{}.UserBufferEncMode()
	if err != nil {
		return codec{}, err
	}
	// Records contain response data from targets, which need not be valid UTF-8.
	dec, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxArrayElements: 1 << 20}.DecMode()
	if err != nil {
		return codec{}, err
	}
	return codec{enc: enc, dec: dec}, nil
}

// encode appends the record of v to buf.
func (c codec) encode(buf *bytes.Buffer, v any, order job.Order) error {
	buf.WriteByte(recordVersion)
	e := encoder{library: c.enc, buf: buf}
	if e.record(v); e.err != nil {
		return fmt.Errorf("encode %T: %w", v, e.err)
	}
	buf.Write(order.AppendKey(buf.AvailableBuffer()))
	return nil
}

// decode decodes a record into v and returns its sequence number.
func (c codec) decode(record []byte, v any) (job.Order, error) {
	if len(record) < 1+orderLen {
		return 0, fmt.Errorf("%w: record of %d bytes", errMalformed, len(record))
	}
	if record[0] != recordVersion {
		return 0, fmt.Errorf("%w: version %d, this program supports %d", errMalformed, record[0], recordVersion)
	}
	cut := len(record) - orderLen
	if err := c.dec.Unmarshal(record[1:cut], v); err != nil {
		return 0, fmt.Errorf("%w: %T: %w", errMalformed, v, err)
	}
	return job.Order(binary.BigEndian.Uint64(record[cut:])), nil
}
