package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

func newLink(t *testing.T, url string, c Config) *Link {
	t.Helper()
	c.URL, c.Logger = url, slog.New(slog.DiscardHandler)
	l, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func get(ctx context.Context, l *Link) (string, error) {
	return Do(ctx, l, func(ctx context.Context, c valkey.Client) (string, error) {
		return c.Do(ctx, c.B().Get().Key("k").Build()).ToString()
	})
}

func TestTimeoutFollowsTheRoundTripOnlyOnRequest(t *testing.T) {
	t.Parallel()
	distant := valkeytest.NewStub(t, func([]string) string {
		<-time.After(90 * time.Millisecond)
		return valkeytest.OK
	})
	l := newLink(t, distant.URL(), Config{Timeout: time.Millisecond, AddRoundTrips: true})
	fixed := newLink(t, distant.URL(), Config{Timeout: time.Millisecond})
	valkeytest.Until(t, func() error {
		_, _ = get(t.Context(), fixed)
		_, err := get(t.Context(), l)
		return err
	})
	if got := fixed.callTimeout(); got != time.Millisecond {
		t.Errorf("a fixed timeout became %v", got)
	}
}

func TestConnectionFollowsItsNameWithoutFailingACall(t *testing.T) {
	t.Parallel()
	old := valkeytest.NewStub(t, func([]string) string { return "+old\r\n" })
	next := valkeytest.NewStub(t, func([]string) string { return "+next\r\n" })
	l := newLink(t, "valkey://valkey.test", Config{Timeout: time.Minute})
	var dials, lookups atomic.Int64
	const movesAt = 20
	l.open = func(ctx context.Context, _ string, d *net.Dialer, _ *tls.Config) (net.Conn, error) {
		if dials.Add(1) == 1 {
			return dialPlain(ctx, old.Addr, d, nil)
		}
		return dialPlain(ctx, next.Addr, d, nil)
	}
	l.names.interval = time.Millisecond
	l.names.lookup = func(context.Context, string, string) ([]net.IP, error) {
		switch n := lookups.Add(1); {
		case n < movesAt/2:
			return nil, errors.New("the resolver is down")
		case n < movesAt && n%retireAfter == 0:
			return []net.IP{net.IPv4(127, 0, 0, 1)}, nil
		}
		return []net.IP{net.IPv4(127, 0, 0, 2)}, nil
	}
	valkeytest.Until(t, func() error {
		server, err := get(t.Context(), l)
		if err != nil {
			t.Fatal(err)
		}
		if server != "next" {
			return fmt.Errorf("the %s server responds", server)
		}
		return nil
	})
	if n := lookups.Load(); n < movesAt {
		t.Errorf("the connection moved after %d lookups, while its address was still listed", n)
	}
}

func TestSilentConnectionIsReplacedWithoutAPing(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	s := valkeytest.NewStub(t, func([]string) string {
		if calls.Add(1) == 1 {
			<-t.Context().Done()
		}
		return valkeytest.OK
	})
	l := newLink(t, s.URL(), Config{Timeout: time.Second})
	l.options.AlwaysPipelining, l.options.Dialer.KeepAlive = true, -1 // a timeout leaves a pipeline open
	valkeytest.Until(t, func() error {
		_, err := get(t.Context(), l)
		return err
	})
}
