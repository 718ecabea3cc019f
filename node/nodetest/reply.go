package nodetest

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Reply scripts a Server's response to one request. The zero Reply is a 200 without a body. Each method returns a modified copy.
type Reply struct {
	status int // 0: 200
	header []string
	body   string
	raw    string        // if not empty, sent instead of the fields above
	length int           // the Content-Length to send if announce is set
	wait   time.Duration // before the first byte
	pause  time.Duration // before each byte

	announce bool
	action   connAction
	after    int // response bytes to send before hanging, closing or resetting
}

// connAction is what the server does with the connection after a reply.
type connAction uint8

const (
	keepAlive   connAction = iota // wait for the next request
	hangConn                      // send nothing more
	closeConn                     // close the connection
	resetConn                     // reset the connection
	closeOnNext                   // close it when the next request arrives, without reading that request
)

// Status returns a Reply with the given status and no body.
func Status(code int) Reply { return Reply{status: code} }

// Text returns a 200 Reply with a plain-text body.
func Text(body string) Reply { return Reply{body: body}.With("Content-Type", "text/plain") }

// Raw returns a Reply that sends the given bytes, which need not be HTTP, and closes the connection.
func Raw(bytes string) Reply { return Reply{raw: bytes}.CloseAfter(len(bytes)) }

// Hang returns a Reply that reads the request and never responds.
func Hang() Reply { return Reply{}.HangAfter(0) }

// Reset returns a Reply that reads the request and resets the connection.
func Reset() Reply { return Reply{}.ResetAfter(0) }

// With adds a header.
func (r Reply) With(name, value string) Reply {
	r.header = append(slices.Clip(r.header), name, value)
	return r
}

// Body sets the body.
func (r Reply) Body(body string) Reply {
	r.body = body
	return r
}

// Late delays the response by wait.
func (r Reply) Late(wait time.Duration) Reply {
	r.wait = wait
	return r
}

// Trickle sends the response one byte at a time, with a pause before each.
func (r Reply) Trickle(pause time.Duration) Reply {
	r.pause = pause
	return r
}

// Announce sends length as the Content-Length, regardless of the body's size.
func (r Reply) Announce(length int) Reply {
	r.length, r.announce = length, true
	return r
}

// HangAfter stops sending after n bytes of the response and leaves the connection open.
func (r Reply) HangAfter(n int) Reply { return r.endWith(hangConn, n) }

// CloseAfter closes the connection after n bytes of the response.
func (r Reply) CloseAfter(n int) Reply { return r.endWith(closeConn, n) }

// ResetAfter resets the connection once the client has read n bytes of the response.
func (r Reply) ResetAfter(n int) Reply { return r.endWith(resetConn, n) }

// CloseOnNext sends the response and closes the connection as soon as the next request is written to it.
func (r Reply) CloseOnNext() Reply { return r.endWith(closeOnNext, 0) }

func (r Reply) endWith(e connAction, n int) Reply {
	r.action, r.after = e, n
	return r
}

// bytes returns the part of the response that is sent.
func (r Reply) bytes() string {
	text := r.raw
	if text == "" {
		text = r.message()
	}
	if r.action == hangConn || r.action == closeConn || r.action == resetConn {
		return text[:min(r.after, len(text))]
	}
	return text
}

// message returns the complete response in HTTP/1.1 format.
func (r Reply) message() string {
	code := cmp.Or(r.status, http.StatusOK)
	h := make(http.Header)
	for pair := range slices.Chunk(r.header, 2) {
		h.Add(pair[0], pair[1])
	}
	length := len(r.body)
	if r.announce {
		length = r.length
	}
	if code/100 != 1 && code != http.StatusNoContent && code != http.StatusNotModified {
		h.Set("Content-Length", fmt.Sprint(length))
	}
	var b strings.Builder
	fmt.Fprintf(&b, "HTTP/1.1 %d %s\r\n", code, http.StatusText(code))
	for _, name := range slices.Sorted(maps.Keys(h)) {
		for _, value := range h[name] {
			fmt.Fprintf(&b, "%s: %s\r\n", name, value)
		}
	}
	return b.String() + "\r\n" + r.body
}
