package httpcopy

import (
	"net/http"
	"strings"
	"testing"
)

func TestRespellRestoresOnlyTheNamesThatAreLeft(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\nETag: 1\r\nset-cookie: a\r\nset-cookie: b\r\nx-accel-redirect: /private\r\nfly-replay: app=x\r\n" +
		"content-length: 4\r\nVary: *\r\n\r\nbody: x"
	// A guard has removed the commands to a proxy by their canonical names.
	h := http.Header{"Etag": {"1"}, "Set-Cookie": {"a", "b"}, "Content-Length": {"4"}, "Vary": {"*"}, SpellingHeader: {Spellings([]byte(head))}}
	Respell(h, &http.Request{ProtoMajor: 1})
	var got strings.Builder
	if err := h.Write(&got); err != nil || got.String() != "Content-Length: 4\r\nETag: 1\r\nVary: *\r\nset-cookie: a\r\nset-cookie: b\r\n" {
		t.Errorf("got %q, %v", &got, err)
	}
}
