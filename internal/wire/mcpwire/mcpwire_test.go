package mcpwire

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
)

func TestOnlyResponsesAndNotificationsAreOneWay(t *testing.T) {
	for members, want := range map[string]Kind{
		`"id":1,"result":null`:                             OneWay,
		`"id":1,"error":{}`:                                OneWay,
		`"method":"notifications/cancelled"`:               OneWay,
		`"id":1,"method":"tools/call","result":{}`:         Request,
		`"id":null,"method":"notifications/x"`:             Request,
		`"method":"tools/call"`:                            Other,
		`"Method":"tools/call","method":"notifications/x"`: Other,
		`"id":1,"result":{}}{"id":2,"method":"tools/call"`: Other,
	} {
		if got := KindOf([]byte(`{"jsonrpc":"2.0",` + members + "}")); got != want {
			t.Errorf("%s: got %d, want %d", members, got, want)
		}
	}
}

func TestWatchEndpointFindsTheSessionInTheFirstEvent(t *testing.T) {
	for stream, want := range map[string]string{
		": ping\r\n\r\nevent: endpoint\r\ndata: /messages/?session_id=a\r\n\r\n": "a",
		"event: endpoint\ndata: /m?x=1&sessionId=b\n\ndata: /m?sessionId=c\n\n":  "b",
		"data: /m?sessionId=c\n\n": "",
	} {
		resp, got := &http.Response{Body: io.NopCloser(iotest.OneByteReader(strings.NewReader(stream)))}, ""
		WatchEndpoint(resp, func(session string) { got += session })
		if body, _ := io.ReadAll(resp.Body); got != want || string(body) != stream {
			t.Errorf("%q: found %q, and read %q", stream, got, body)
		}
	}
}
