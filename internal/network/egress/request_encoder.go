package egress

import (
	"cmp"
	"net/http"
	"net/textproto"
	"net/url"
	"strconv"
	"sync"
)

// requestEncoder serializes a request for HTTP/1.1.
type requestEncoder struct {
	authenticates bool // a field may log the connection in

	bytes []byte
	err   error                         // why the request cannot be sent
	field func(name, value string) bool // the add method, bound once to avoid an allocation per request
	free  func()                        // returns the encoder to its pool; also bound once
	user  *exchange                     // nil until there is a connection; it frees the encoder as soon as the request is written
}

// encoderPool reuses encoders and their buffers.
type encoderPool struct{ pool sync.Pool }

// maxPooledBufferBytes is the size of the largest buffer that is reused.
const maxPooledBufferBytes = 64 << 10

func (p *encoderPool) get() *requestEncoder {
	if enc, ok := p.pool.Get().(*requestEncoder); ok {
		return enc
	}
	enc := new(requestEncoder)
	enc.field, enc.free = enc.add, func() { p.put(enc) }
	return enc
}

func (p *encoderPool) put(enc *requestEncoder) {
	if e := enc.user; e != nil {
		enc.user = nil
		e.requestWritten()
	}
	if cap(enc.bytes) <= maxPooledBufferBytes {
		p.pool.Put(enc)
	}
}

// write serializes the request line and header of r for the URL u. Only the encoder frames the body, with a single
// Content-Length or Transfer-Encoding.
func (enc *requestEncoder) write(r *Request, u *url.URL) error {
	uri := u.RequestURI()
	for i := range len(uri) {
		if uri[i] < ' ' || uri[i] == 0x7f {
			return errURL
		}
	}
	b := append(enc.bytes[:0], r.Method...)
	b = append(b, ' ')
	b = append(b, uri...)
	b = append(b, " HTTP/1.1\r\nHost: "...)
	b = append(b, cmp.Or(r.Host, u.Host)...)
	enc.bytes, enc.err, enc.authenticates = append(b, "\r\n"...), nil, false
	if r.Header != nil {
		r.Header(enc.field)
	}
	if enc.err != nil {
		return enc.err
	}
	b = enc.bytes
	if r.bodySize() < 0 {
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	} else if r.bodySize() > 0 || announcesBody(r.Method) {
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, r.bodySize(), 10)
		b = append(b, "\r\n"...)
	}
	enc.bytes = append(b, "\r\n"...)
	return nil
}

// add appends a header field. If the field is invalid, add records the error and returns false.
func (enc *requestEncoder) add(name, value string) bool {
	if enc.err = checkField(name, value); enc.err != nil {
		return false
	}
	enc.authenticates = enc.authenticates || authenticatesConn(name, value)
	b := append(enc.bytes, name...)
	b = append(b, ": "...)
	b = append(b, textproto.TrimString(value)...)
	enc.bytes = append(b, "\r\n"...)
	return true
}

// announcesBody reports whether a request with this method sends Content-Length even for an empty body (RFC 9110, 8.6).
func announcesBody(method string) bool {
	return method == http.MethodPost || method == http.MethodPut || method == http.MethodPatch
}
