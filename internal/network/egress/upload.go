package egress

import (
	"io"
	"net"
	"net/http/httputil"
	"time"
)

// smallRequestBytes is the largest request that fits in the socket buffers without the target reading. With a larger
// request, the target may respond and stop reading while most of the request is still unwritten.
const smallRequestBytes = 32 << 10

// send writes the request. A large request is written by a goroutine, so that an early response can be read meanwhile.
func (e *exchange) send(enc *requestEncoder) error {
	r := &e.attempt.request
	inMemory := r.BodyReader == nil && r.Upload == nil
	if inMemory && len(enc.bytes)+len(r.Body) <= smallRequestBytes {
		enc.bytes = append(enc.bytes, r.Body...)
		return e.writeSmall(enc)
	}
	if e.attempt.reused && !e.conn.healthy() {
		enc.free()
		return errStale
	}
	large, done := *r, make(chan error, 1)
	e.upload = done
	write := func() error { return e.conn.writeLarge(enc.bytes, large) }
	if r.Upload != nil {
		body := r.Upload.Open()
		e.source = body
		write = func() error { return e.conn.writeUpload(enc.bytes, body, large.Upload.Size() < 0) }
	}
	go func() {
		done <- write()
		enc.free()
		close(done)
	}()
	return nil
}

// writeLarge writes the header and the body of r. Without TLS, a body in memory needs no copy and no system call of its own.
func (pc *persistConn) writeLarge(header []byte, r Request) error {
	if pc.secure == nil && r.BodyReader == nil {
		size := int64(len(header) + len(r.Body))
		pc.sent.Add(size) // count before writing, as conn.Write does
		n, err := (&net.Buffers{header, r.Body}).WriteTo(pc.Conn)
		pc.sent.Add(n - size)
		return err
	}
	_, err := pc.Write(header)
	if err == nil {
		_, err = io.Copy(pc, r.openBody())
	}
	return err
}

// writeUpload writes the header, and then each part of the body as it arrives.
func (pc *persistConn) writeUpload(header []byte, body io.Reader, chunked bool) error {
	if _, err := pc.Write(header); err != nil {
		return err
	}
	if !chunked {
		_, err := io.Copy(pc, body)
		return err
	}
	if _, err := io.Copy(httputil.NewChunkedWriter(pc), body); err != nil {
		return err
	}
	_, err := io.WriteString(pc, "0\r\n\r\n")
	return err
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
