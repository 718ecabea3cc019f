package egress

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/sends"
)

// Request is an outgoing HTTP request. Do does not modify it.
type Request struct {
	// Method is any HTTP method except CONNECT.
	Method string
	// URL is an absolute http or https URL. The guard decides whether its host may be contacted. User information in the URL
	// is not sent.
	URL string
	// Address, if valid, is where connections to the URL's host go, in place of a DNS lookup. The Host header and the TLS name stay
	// those of the URL. A proxy that gets the request itself, and not a tunnel, still resolves the name.
	Address netip.Addr
	// Server, if not nil, says how to connect.
	Server *Server
	// Host, if not empty, replaces the URL's host in the Host header. It is ignored if a proxy gets the request itself, because that
	// proxy would connect to it.
	Host string
	// Header yields the header fields in sending order, and their names are sent as spelled. It may be nil. It is iterated
	// once each time the request is sent. A field for which OfConnection is true makes the request Unsendable.
	Header iter.Seq2[string, string]
	// Body is sent unchanged and may be empty. It must not be modified until the response body is closed.
	Body []byte
	// BodyReader, if not nil, is sent in place of Body. It is read from its start each time the request is sent.
	BodyReader *io.SectionReader
	// Upload, if not nil, is sent in place of Body. Such a request is not resent once it was written, and must follow no redirect.
	Upload Upload
	// Once keeps a request that was written from being resent, even if its method is safe.
	Once bool
	// Sends, if not nil, counts such a resend, and forbids it if the request has been repeated elsewhere.
	Sends *sends.Count
	// Private, if not nil, keeps a connection that the request authenticates with NTLM or Negotiate. Otherwise that is closed.
	Private *PrivateConn
	// Interim gets the interim responses. It may be nil.
	Interim *httpcopy.Interim
	// KeepSpelling adds httpcopy.SpellingHeader to an HTTP/1.1 response, where that is possible.
	KeepSpelling bool
	// Deadline limits the whole exchange, including reading the response body. The zero value means no deadline.
	Deadline time.Time
	// WebSocket makes the request a WebSocket handshake over HTTP/1.1. Header must yield the Sec-WebSocket-* fields. The body of
	// a 101 response is the connection, an io.ReadWriteCloser that outlives Deadline and the request's context.
	WebSocket bool
	// HangUp, if not nil, half-closes an HTTP/1.1 connection if the caller's client leaves before the response begins. Do then still waits for
	// the response, but neither resends the request nor reuses the connection. Where a half-close is impossible, as with HTTP/2,
	// the watch calls Cancel instead, which must end the request's context.
	HangUp *hangup.Watch
	Cancel hangup.Exchange
}

// Upload is a request body that can be read only once.
type Upload interface {
	// Size returns the length of the body, or -1 if it is unknown.
	Size() int64
	// Open returns a reader whose Close interrupts a read. It is called again if the reader was closed unread.
	Open() io.ReadCloser
}

func (r *Request) bodySize() int64 {
	if r.Upload != nil {
		return r.Upload.Size()
	}
	if r.BodyReader != nil {
		return r.BodyReader.Size()
	}
	return int64(len(r.Body))
}

func (r *Request) openBody() io.Reader {
	if r.BodyReader != nil {
		return io.NewSectionReader(r.BodyReader, 0, r.BodyReader.Size())
	}
	return bytes.NewReader(r.Body)
}

// OfConnection reports whether name is a hop-by-hop or framing header, which only the code that writes to the connection may
// set. These are the headers of RFC 9110, 7.6.1 and 8.6, as well as Host and Expect, which the next hop responds to.
func OfConnection(name string) bool { return httpcopy.OfConnection(name) }

var (
	errMethod     = errors.New("the method is invalid or not supported")
	errScheme     = errors.New("the scheme of the URL must be http or https")
	errHost       = errors.New("the URL has no host")
	errHostHeader = errors.New("the Host header is invalid")
	errURL        = errors.New("the URL has a control character")
)

// target validates the request's method and URL and returns the parsed URL.
func (r *Request) target() (*url.URL, error) {
	u, err := url.Parse(r.URL)
	switch {
	case err != nil:
		return nil, fmt.Errorf("invalid URL %q", display.URL(r.URL))
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, errScheme
	case u.Host == "":
		return nil, errHost
	case !httpguts.ValidHostHeader(r.Host):
		return nil, errHostHeader
	case !httpguts.ValidHeaderFieldName(r.Method) || r.Method == http.MethodConnect:
		return nil, errMethod
	}
	u.Host = strings.TrimSuffix(u.Host, ":") // RFC 3986, 6.2.3: an empty port means the default port
	return u, nil
}

// checkField rejects a field that could inject headers or change the message framing. The error omits the value, which may
// be a secret.
func checkField(name, value string) error {
	switch {
	case !httpguts.ValidHeaderFieldName(name):
		return fmt.Errorf("invalid header name %q", name)
	case !httpguts.ValidHeaderFieldValue(value):
		return fmt.Errorf("invalid value of header %q", name)
	case OfConnection(name):
		return fmt.Errorf("header %q is a hop-by-hop or framing header and cannot be set", name)
	default:
		return nil
	}
}

// header validates the fields and converts them to an http.Header.
func (r *Request) header() (http.Header, error) {
	const agent = "User-Agent"
	const usualFields = 24 // a job's request has 20 fields of the node, and growing a map is expensive
	h, values := make(http.Header, usualFields), make([]string, 0, usualFields)
	if r.Header != nil {
		for name, value := range r.Header {
			if err := checkField(name, value); err != nil {
				return nil, err
			}
			if earlier := h[name]; earlier != nil {
				h[name] = append(earlier, value)
			} else {
				values = append(values, value)
				h[name], values = values[:1:1], values[1:]
			}
		}
	}
	if r.WebSocket {
		httpcopy.SetWebSocket(h) // the transport then offers no HTTP/2
	}
	if _, ok := h[agent]; !ok {
		h[agent] = []string{""} // otherwise the transport adds its own User-Agent
	}
	return h, nil
}

// isSafeMethod reports whether a request of this method may be sent twice (RFC 9110, 9.2.1).
func isSafeMethod(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	default:
		return false
	}
}
