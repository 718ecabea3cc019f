package socket

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/aquifer-fleet/aquifer/internal/network/unsent"
)

func TestBothEndsBoundTheKernelsUnsentBytes(t *testing.T) {
	accepted := make(chan *Conn, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, _ := Accept(w, r, Options{})
		accepted <- conn
	}))
	defer server.Close()
	dialled, _, err := Dialer{DialContext: new(net.Dialer).DialContext}.Dial(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, conn := range map[string]*Conn{"dialled": dialled, "accepted": <-accepted} {
		unsent.SocketOf(conn.stream.raw).Control(func(fd uintptr) {
			if got, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT); got != maxUnsentBytes {
				t.Errorf("the %s end has the bound %d, error %v", name, got, err)
			}
		})
		conn.Abort()
	}
}
