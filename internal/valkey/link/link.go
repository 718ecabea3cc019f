package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeydial"
)

// ErrDown means that the call was not sent, because earlier calls failed and the circuit breaker is open.
var ErrDown = errors.New("valkey is unavailable")

// ErrClosed means that the Link is closed.
var ErrClosed = errors.New("the valkey connection is closed")

// Config configures a Link.
type Config struct {
	Target
	// Timeout bounds each call, including the time to connect. A lower value makes callers wait less for an unhealthy Valkey. A
	// higher value tolerates a slow one.
	Timeout time.Duration
	Logger  *slog.Logger
	// AddRoundTrips extends Timeout by three measured round trips, to at most 2 s, so that one value suits any distance.
	AddRoundTrips bool
}

// Link is a connection to Valkey. It is safe for concurrent use.
type Link struct {
	options valkey.ClientOption
	timeout time.Duration
	limit   time.Duration // hard limit for a call, which may outlive its caller
	breaker breaker
	dialer  tlsDialer
	open    func(context.Context, string, *net.Dialer, *tls.Config) (net.Conn, error)
	names   names
	shards  shards

	addRoundTrips bool
	roundTrip     atomic.Int64 // a time.Duration; 0 before the first reply

	// connectMu guards client. One caller connects while the others wait.
	connectMu sync.Mutex
	client    valkey.Client // nil if not connected

	// closeMu serializes end with begin, so that no call starts while Close waits for calls.
	closeMu  sync.Mutex
	lifetime context.Context
	end      context.CancelFunc
	calls    sync.WaitGroup // running calls, including those whose callers have timed out
}

// New returns a Link that is not connected yet. It returns an error if the target is invalid. The error contains no secrets.
func New(c Config) (*Link, error) {
	o, err := c.options()
	if err != nil {
		return nil, err
	}
	log := cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	l := &Link{options: o, timeout: c.Timeout, limit: max(ioTimeout, c.Timeout), breaker: breaker{log: log}}
	l.options.ConnWriteTimeout = l.limit
	l.options.DialCtxFn = l.dial
	l.addRoundTrips = c.AddRoundTrips
	l.lifetime, l.end = context.WithCancel(context.Background())
	if l.open = valkeydial.Simulated; l.open == nil {
		l.open = dialPlain
		l.names.lookup, l.names.interval = net.DefaultResolver.LookupIP, lookupInterval
	}
	if o.TLSConfig != nil {
		l.dialer.authorities = c.Authorities
		l.dialer.addresses, l.open = slices.Clone(o.InitAddress), l.dialer.dial
	}
	return l, nil
}

// Do calls f with a client and returns its result, or an error if f exceeds the Link's timeout. After a timeout f may keep
// running for a while, and its commands may still take effect. f must return the client's errors, because the circuit breaker
// uses them to judge Valkey's health.
func Do[T any](ctx context.Context, l *Link, f func(context.Context, valkey.Client) (T, error)) (T, error) {
	return do(ctx, l, &l.breaker, f)
}

// DoOn is Do for commands on the hash slot of key. In a Valkey Cluster, each shard has its own circuit breaker for such
// calls.
func DoOn[T any](
	ctx context.Context, l *Link, key string, f func(context.Context, valkey.Client) (T, error),
) (T, error) {
	return do(ctx, l, l.breakerOf(l.ShardOf(key)), f)
}

func do[T any](ctx context.Context, l *Link, b *breaker, f func(context.Context, valkey.Client) (T, error)) (T, error) {
	type outcome struct {
		value T
		err   error
	}
	var none T
	if err := ctx.Err(); err != nil {
		return none, err
	}
	began := time.Now()
	if err := b.allow(began); err != nil {
		return none, err
	}
	done := make(chan outcome, 1)
	// The client ignores cancellation while it connects or its pipeline is full, so f runs in a goroutine and Do enforces the
	// timeout.
	l.begin(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.limit)
		defer cancel()
		var o outcome
		c, err := l.connected()
		if o.err = err; err == nil {
			sent := time.Now()
			o.value, o.err = f(ctx, c)
			l.measure(sent, o.err)
			l.leaveReplica(c, o.err)
		}
		if !isOutage(o.err) {
			b.markResponsive()
		}
		done <- o
	}, func() { done <- outcome{err: ErrClosed} })
	timeout := l.callTimeout()
	limit := time.NewTimer(timeout)
	defer limit.Stop()
	select {
	case o := <-done:
		o.err = l.dialer.explain(o.err)
		b.record(began, time.Now(), o.err)
		return o.value, o.err
	case <-limit.C:
		err := l.dialer.explain(fmt.Errorf("valkey did not respond within %v: %w", timeout, context.DeadlineExceeded))
		b.record(began, time.Now(), err)
		return none, err
	case <-ctx.Done(): // not a failure of Valkey
		b.abandon()
		return none, ctx.Err()
	}
}

// begin runs call in a goroutine. If the Link is closed, it calls onClosed instead.
func (l *Link) begin(call, onClosed func()) {
	l.closeMu.Lock()
	defer l.closeMu.Unlock()
	if l.lifetime.Err() != nil {
		onClosed()
		return
	}
	l.calls.Go(call)
}

// connected returns the client, and connects if there is none.
func (l *Link) connected() (valkey.Client, error) {
	l.connectMu.Lock()
	defer l.connectMu.Unlock()
	if l.client == nil {
		c, err := newClient(l.options)
		if err != nil {
			return nil, fmt.Errorf("connect to valkey: %w", err)
		}
		l.client = c
		l.shards.connected(c)
	}
	return l.client, nil
}

// newClient connects. A single word before a URL's @ is a password, as for valkey-cli and on Fly.io, or else a user who needs none.
// The password is tried first, because a server logs the user names that it rejects. But an open server accepts any password.
func newClient(o valkey.ClientOption) (valkey.Client, error) {
	if o.Username == "" || o.Password != "" {
		return valkey.NewClient(o)
	}
	first, second := o, o
	first.Username, first.Password = "", o.Username
	if isOpen(o) {
		first, second = second, first
	}
	if c, err := valkey.NewClient(first); errorCode(err) != "WRONGPASS" {
		return c, err
	}
	return valkey.NewClient(second)
}

// isOpen reports whether the server's default user needs no password.
func isOpen(o valkey.ClientOption) bool {
	o.Username = ""
	c, err := valkey.NewClient(o)
	if err != nil {
		return errorCode(err) == "NOPERM"
	}
	c.Close()
	return true
}

// leaveReplica closes a client whose server has become read-only, so that the next call finds the new primary.
func (l *Link) leaveReplica(c valkey.Client, err error) {
	if errorCode(err) == "READONLY" && l.forget(c) {
		c.Close()
	}
}

// forget clears the current client if it is c, and reports whether it was.
func (l *Link) forget(c valkey.Client) bool {
	l.connectMu.Lock()
	defer l.connectMu.Unlock()
	if l.client != c {
		return false
	}
	l.client = nil
	return true
}

// Close closes the Link. It waits for all calls to finish, which may take a few seconds if Valkey is unresponsive.
func (l *Link) Close() {
	l.closeMu.Lock()
	l.end()
	l.closeMu.Unlock()
	l.calls.Wait()
	l.connectMu.Lock()
	defer l.connectMu.Unlock()
	if l.client != nil {
		l.client.Close()
		l.client = nil
	}
}
