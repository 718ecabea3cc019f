package link_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

func TestMain(m *testing.M) { valkeytest.Main(m) }

// long is a timeout that even a busy machine meets. short is for calls that must time out.
const (
	long  = 10 * time.Second
	short = 50 * time.Millisecond
)

func open(t *testing.T, timeout time.Duration, target link.Target) *link.Link {
	t.Helper()
	l, err := link.New(link.Config{Target: target, Timeout: timeout, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func set(ctx context.Context, l *link.Link, key, value string) error {
	_, err := link.Do(ctx, l, func(ctx context.Context, c valkey.Client) (struct{}, error) {
		return struct{}{}, c.Do(ctx, c.B().Set().Key(key).Value(value).Build()).Error()
	})
	return err
}

// down makes calls until the circuit breaker opens.
func down(t *testing.T, l *link.Link) {
	t.Helper()
	valkeytest.Until(t, func() error {
		if err := set(t.Context(), l, "k", "v"); !errors.Is(err, link.ErrDown) {
			return errors.Join(errors.New("valkey does not count as down"), err)
		}
		return nil
	})
}

func TestRefusedConnectionsOpenBreaker(t *testing.T) {
	s := valkeytest.Start(t)
	s.Kill()
	l := open(t, long, link.Target{URL: s.URL()})
	for range 3 {
		if err := set(t.Context(), l, "k", "v"); err == nil || errors.Is(err, link.ErrDown) {
			t.Fatalf("got %v, want that nobody listens", err)
		}
	}
	down(t, l)
	s.Restart()
	valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "v") })
}

func TestReconnectsAfterRestart(t *testing.T) {
	s := valkeytest.Start(t)
	l := open(t, long, link.Target{URL: s.URL()})
	if err := set(t.Context(), l, "k", "v"); err != nil {
		t.Fatal(err)
	}
	s.Kill()
	down(t, l)
	s.Restart()
	valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "w") })
	if got := s.Get("k"); got != "w" {
		t.Errorf("got %q", got)
	}
}

// Calls to a server that accepts connections but does not respond time out. After three of them, calls fail immediately.
func TestPausedServerOpensBreaker(t *testing.T) {
	for name, connected := range map[string]bool{"before connecting": false, "when connected": true} {
		t.Run(name, func(t *testing.T) {
			s := valkeytest.Start(t)
			l := open(t, short, link.Target{URL: s.URL()})
			if connected {
				valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "v") })
			}
			s.Pause()
			if err := set(t.Context(), l, "k", "v"); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("got %v, want the timeout", err)
			}
			down(t, l)
			s.Resume()
			valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "w") })
		})
	}
}

// Callers time out even if there are more of them than the connection's pipeline holds.
func TestCallsTimeOutWhenPipelineIsFull(t *testing.T) {
	s := valkeytest.Start(t)
	l := open(t, 500*time.Millisecond, link.Target{URL: s.URL()})
	valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "v") })
	s.Pause()
	var all sync.WaitGroup
	for range 3000 {
		all.Go(func() {
			if err := set(t.Context(), l, "k", "v"); err == nil {
				t.Error("a server that is stopped answers")
			}
		})
	}
	all.Wait()
	s.Resume()
	valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "w") })
}

// A configured timeout applies even if it is longer than the default I/O timeout.
func TestLongTimeoutIsHonored(t *testing.T) {
	t.Parallel()
	var slept atomic.Bool
	s := valkeytest.NewStub(t, func([]string) string {
		if !slept.Swap(true) {
			<-time.After(2500 * time.Millisecond)
		}
		return valkeytest.OK
	})
	l := open(t, time.Minute, link.Target{URL: s.URL()})
	var all sync.WaitGroup
	for range 2 { // the second one waits behind the first
		all.Go(func() {
			if err := set(t.Context(), l, "k", "v"); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

func TestCanceledCallsDoNotOpenBreaker(t *testing.T) {
	s := valkeytest.Start(t)
	l := open(t, time.Hour, link.Target{URL: s.URL()})
	s.Pause()
	for range 5 { // canceled calls do not open the breaker
		ctx, cancel := context.WithTimeout(t.Context(), short)
		if err := set(ctx, l, "k", "v"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		cancel()
		if err := set(ctx, l, "k", "v"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
	}
	s.Resume()
	if err := set(t.Context(), l, "k", "v"); err != nil {
		t.Error(err)
	}
}

// Error replies do not open the breaker.
func TestErrorRepliesDoNotOpenBreaker(t *testing.T) {
	s := valkeytest.Start(t)
	l := open(t, long, link.Target{URL: s.URL()})
	for range 5 {
		_, err := link.Do(t.Context(), l, func(ctx context.Context, c valkey.Client) (string, error) {
			return c.Do(ctx, c.B().Arbitrary("NOSUCHCOMMAND").Build()).ToString()
		})
		if _, answer := valkey.IsValkeyErr(err); !answer {
			t.Fatal(err)
		}
	}
	if err := set(t.Context(), l, "k", "v"); err != nil {
		t.Error(err)
	}
}

func TestUnavailableRepliesOpenBreaker(t *testing.T) {
	for _, word := range []string{"LOADING", "READONLY", "MASTERDOWN"} {
		t.Run(word, func(t *testing.T) {
			var well atomic.Bool
			s := valkeytest.NewStub(t, func([]string) string {
				if well.Load() {
					return valkeytest.OK
				}
				return valkeytest.Error(word + " not now")
			})
			l := open(t, long, link.Target{URL: s.URL()})
			down(t, l)
			well.Store(true)
			valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "v") })
		})
	}
}

func TestOOMDoesNotOpenBreaker(t *testing.T) {
	s := valkeytest.NewStub(t, func([]string) string { return valkeytest.Error("OOM command not allowed") })
	l := open(t, long, link.Target{URL: s.URL()})
	for range 5 {
		if err := set(t.Context(), l, "k", "v"); err == nil || !strings.HasPrefix(err.Error(), "OOM") {
			t.Fatal(err)
		}
	}
}

func TestTruncatedReplyIsAnError(t *testing.T) {
	var cut atomic.Bool
	cut.Store(true)
	s := valkeytest.NewStub(t, func([]string) string {
		if cut.Load() {
			return valkeytest.Cut
		}
		return valkeytest.OK
	})
	l := open(t, long, link.Target{URL: s.URL()})
	if err := set(t.Context(), l, "k", "v"); err == nil {
		t.Fatal("a truncated reply was accepted")
	}
	cut.Store(false)
	valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "v") })
}

func TestClosed(t *testing.T) {
	s := valkeytest.Start(t)
	l := open(t, long, link.Target{URL: s.URL()})
	if err := set(t.Context(), l, "k", "v"); err != nil {
		t.Fatal(err)
	}
	l.Close()
	l.Close()
	for range 5 {
		if err := set(t.Context(), l, "k", "v"); !errors.Is(err, link.ErrClosed) {
			t.Fatal(err)
		}
	}
}

// The log has Valkey's own error text, once.
func TestRejectionsAreLoggedOnce(t *testing.T) {
	s := valkeytest.Start(t)
	s.Do("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read")
	s.Do("ACL", "SETUSER", "default", "resetpass", ">secret")
	for words, url := range map[string]string{
		"NOAUTH": s.Addr, "WRONGPASS": ":guess@" + s.Addr, "DB index is out of range": ":secret@" + s.Addr + "/99", "NOPERM": "reader:secret@" + s.Addr,
	} {
		t.Run(words, func(t *testing.T) {
			var log syncBuffer
			l := logging(t, &log, "valkey://"+url)
			for range 5 {
				if err := set(t.Context(), l, "k", "v"); !link.Refuses(err) {
					t.Errorf("got %v, want a refusal", err)
				}
			}
			text := log.String()
			if strings.Count(text, "\n") != 1 || !strings.Contains(text, "level=WARN") || !strings.Contains(text, words) {
				t.Error(text)
			}
		})
	}
}

func logging(t *testing.T, log io.Writer, url string) *link.Link {
	t.Helper()
	l, err := link.New(link.Config{URL: url, Timeout: long, Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func TestOutageAndRecoveryAreLoggedOnce(t *testing.T) {
	var log syncBuffer
	s := valkeytest.Start(t)
	l := logging(t, &log, s.URL())
	s.Kill()
	down(t, l)
	down(t, l)
	s.Restart()
	valkeytest.Until(t, func() error { return set(t.Context(), l, "k", "v") })
	text := log.String()
	if strings.Count(text, "is unavailable") != 1 || strings.Count(text, "recovered") != 1 {
		t.Error(text)
	}
}

type syncBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.String()
}
