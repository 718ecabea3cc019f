package egress

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

// heads lists response headers and whether the fast path handles them.
var heads = map[string]bool{
	"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nDate: x\r\nContent-Length: 2\r\n\r\nok":     true,
	"HTTP/1.1 503 Service Unavailable\r\ncontent-length:0\r\nretry-after: \t7 \r\n\r\n":               true,
	"HTTP/1.1 200\r\nContent-Length: 3\r\nConnection: keep-alive\r\nX-Empty:\r\n\r\nok":               true,
	"HTTP/1.1 200  OK \r\nX-\xff: 1\r\nContent-Length: 2\r\n\r\nok":                                   false,
	"HTTP/1.1 200 OK\r\nX: \xff\r\nContent-Length: 2\r\n\r\nok":                                       true,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r":                                                      false,
	"HTTP/1.1 200 OK\r\n\r\nto the end":                                                               false,
	"HTTP/1.1 204 No Content\r\nContent-Length: 2\r\n\r\nok":                                          false,
	"HTTP/1.1 304 Not Modified\r\nContent-Length: 2\r\n\r\n":                                          false,
	"HTTP/1.1 100 Continue\r\nContent-Length: 0\r\n\r\n":                                              false,
	"HTTP/1.1 2000 OK\r\nContent-Length: 2\r\n\r\nok":                                                 false,
	"HTTP/1.1  200 OK\r\nContent-Length: 2\r\n\r\nok":                                                 false,
	"HTTP/1.1 +20 OK\r\nContent-Length: 2\r\n\r\nok":                                                  false,
	"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok":                                                  false,
	"HTTP/1.1 200 OK\nContent-Length: 2\r\n\r\nok":                                                    false,
	"HTTP/1.1 200 OK\r\nA: b\n\nContent-Length: 2\r\n\r\nok":                                          false,
	"HTTP/1.1 200 OK\r\nA: b\r\n c\r\nContent-Length: 2\r\n\r\nok":                                    false,
	"HTTP/1.1 200 OK\r\nA : b\r\nContent-Length: 2\r\n\r\nok":                                         false,
	"HTTP/1.1 200 OK\r\nA\r\nContent-Length: 2\r\n\r\nok":                                             false,
	"HTTP/1.1 200 OK\r\n: b\r\nContent-Length: 2\r\n\r\nok":                                           false,
	"HTTP/1.1 200 OK\r\nA: b\r\r\nContent-Length: 2\r\n\r\nok":                                        false,
	"HTTP/1.1 200 OK\r\nSet-Cookie: a\r\nset-cookie: b\r\nContent-Length: 2\r\n\r\nok":                false,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\nok":                             false,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n":             false,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok":                             false,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nTrailer: X\r\n\r\nok":                                    false,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nPragma: no-cache\r\n\r\nok":                              false,
	"HTTP/1.1 200 OK\r\nContent-Length: 2, 2\r\n\r\nok":                                               false,
	"HTTP/1.1 200 OK\r\nContent-Length: -2\r\n\r\nok":                                                 false,
	"HTTP/1.1 200 OK\r\nContent-Length: 9223372036854775808\r\n\r\nok":                                false,
	"HTTP/1.1 200 OK\r\nContent-Length:\r\n\r\nok":                                                    false,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX: " + strings.Repeat("x", readBufferBytes) + "\r\n\r\n": false,
}

// buffered returns a reader that has buffered as much of the response as fits.
func buffered(response []byte) *bufio.Reader {
	in := bufio.NewReaderSize(bytes.NewReader(response), readBufferBytes)
	_, _ = in.Peek(1)
	return in
}

func TestWhichHeadersTakeTheFastPath(t *testing.T) {
	for response, want := range heads {
		in := buffered([]byte(response))
		if got := parseSimpleHeader(in) != nil; got != want {
			t.Errorf("%q takes the fast path: %v", response, got)
		}
		if rest, err := io.ReadAll(in); !want && (err != nil || string(rest) != response) {
			t.Errorf("of %q only %q is left, %v", response, rest, err)
		}
	}
}

// FuzzSimpleHeader checks that the fast path and net/http parse the same header and body.
func FuzzSimpleHeader(f *testing.F) {
	for response := range heads {
		f.Add([]byte(response))
	}
	f.Fuzz(func(t *testing.T, response []byte) {
		got := parseSimpleHeader(buffered(response))
		if got == nil {
			return
		}
		want, err := http.ReadResponse(buffered(response), nil)
		if err != nil {
			t.Fatalf("%q is read although %v", response, err)
		}
		body, err := io.ReadAll(got.Body)
		wantBody, wantErr := io.ReadAll(want.Body)
		if string(body) != string(wantBody) || err != wantErr {
			t.Fatalf("the body of %q is %q, %v, want %q, %v", response, body, err, wantBody, wantErr)
		}
		if got.Body, want.Body = nil, nil; !reflect.DeepEqual(got, want) {
			t.Fatalf("%q is\n%+v, want\n%+v", response, got, want)
		}
	})
}
