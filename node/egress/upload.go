package egress

import (
	"io"
	"time"
)

// smallRequestBytes is the largest request that fits in the socket buffers without the target reading. With a larger
// request, the target may respond and stop reading while most of the request is still unwritten.
const smallRequestBytes = 32 << 10

// send writes the request. A large request is written by a goroutine, so that an early response can be read meanwhile.
func (e *exchange) send(enc *requestEncoder) error {
	r := &e.attempt.request
	if r.BodyReader == nil && len(enc.bytes)+len(r.Body) <= smallRequestBytes {
		enc.bytes = append(enc.bytes, r.Body...)
		return e.writeSmall(enc)
	}
	if e.attempt.reused && !e.conn.healthy() {
		enc.free()
		return errStale
	}
	body, done := r.openBody(), make(chan error, 1)
	e.upload = done
	go func() {
		_, err := e.conn.Write(enc.bytes)
		enc.free()
		if err == nil {
			_, err = io.Copy(e.conn, body)
		}
		done <- err
		close(done)
	}()
	return nil
}

// writeSmall writes a small request synchronously. Only a reused connection is checked for staleness: on a new connection,
// data that arrives before the request counts as the response.
func (e *exchange) writeSmall(enc *requestEncoder) error {
	if e.attempt.reused {
		return e.conn.writeReused(enc.bytes, enc.free)
	}
	_, err := e.conn.Write(enc.bytes)
	enc.free()
	return err
}

// writeWait is how long to wait for the upload goroutine after the response is complete. By then the target has either read
// the whole request, and the goroutine is about to finish, or it has stopped reading.
const writeWait = 50 * time.Millisecond

// uploadSucceeded reports whether the whole request was written. It waits up to writeWait for a background write.
func (e *exchange) uploadSucceeded() bool {
	if e.upload == nil {
		return true
	}
	select {
	case err := <-e.upload:
		return err == nil
	default:
	}
	timer := time.NewTimer(writeWait)
	defer timer.Stop()
	select {
	case err := <-e.upload:
		return err == nil
	case <-timer.C:
		return false
	}
}
