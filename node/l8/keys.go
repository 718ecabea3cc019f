package l8

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
)

// KeySource returns the public keys of the trusted senders. refresh is true if a delivery names a key that the previous call did
// not return. An error means that the list may be incomplete. A KeySource must be safe for concurrent use.
type KeySource func(ctx context.Context, refresh bool) ([]ed25519.PublicKey, error)

// StaticKeys returns a source of fixed keys.
func StaticKeys(keys ...ed25519.PublicKey) KeySource {
	return func(context.Context, bool) ([]ed25519.PublicKey, error) { return keys, nil }
}

// FetchKeys returns a source that reads the keys from the metadata of the nodes at baseURLs, such as http://aquifer:8080. The
// source reads the keys again when a delivery names an unknown key, at most once a second. If transport is nil, the source
// uses http.DefaultTransport.
func FetchKeys(transport http.RoundTripper, baseURLs ...string) KeySource {
	if transport == nil {
		transport = http.DefaultTransport //nolint:forbidigo // this code runs in a receiver, not in a node
	}
	f := &keyFetcher{transport: transport, urls: baseURLs, busy: make(chan struct{}, 1)}
	f.keys.Store(new(make([]ed25519.PublicKey, len(baseURLs))))
	return f.get
}

const (
	refreshInterval  = time.Second
	fetchTimeout     = 5 * time.Second
	maxMetadataBytes = 1 << 20
)

var errJustRefreshed = errors.New("the keys were read less than a second ago")

type keyFetcher struct {
	transport http.RoundTripper
	urls      []string
	keys      atomic.Pointer[[]ed25519.PublicKey] // one for each URL; nil until the URL has responded

	busy    chan struct{} // a one-slot semaphore that serializes refreshes and guards fetched
	fetched time.Time
}

func (f *keyFetcher) get(ctx context.Context, refresh bool) (_ []ed25519.PublicKey, err error) {
	if refresh {
		err = f.refresh(ctx)
	}
	return slices.DeleteFunc(slices.Clone(*f.keys.Load()), func(key ed25519.PublicKey) bool { return key == nil }), err
}

// refresh reads all keys. A node that does not respond keeps its previous key.
func (f *keyFetcher) refresh(ctx context.Context) error {
	select {
	case f.busy <- struct{}{}:
		defer func() { <-f.busy }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if time.Since(f.fetched) < refreshInterval {
		return errJustRefreshed // the key may be newer than the last refresh, so the sender should retry
	}
	keys, errs := slices.Clone(*f.keys.Load()), make([]error, len(f.urls))
	var wg sync.WaitGroup
	for i, url := range f.urls {
		wg.Go(func() {
			if key, err := f.fetch(ctx, url); err != nil {
				errs[i] = fmt.Errorf("%s: %w", display.URL(url), err)
			} else {
				keys[i] = key
			}
		})
	}
	wg.Wait()
	f.keys.Store(&keys)
	f.fetched = time.Now()
	return errors.Join(errs...)
}

func (f *keyFetcher) fetch(ctx context.Context, baseURL string) (ed25519.PublicKey, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(baseURL, "/")+MetadataPath, nil)
	if err != nil {
		return nil, err
	}
	resp, err := f.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", resp.StatusCode)
	}
	var m Metadata
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxMetadataBytes)).Decode(&m); err != nil {
		return nil, err
	}
	return l8crypto.Decode("public_key", m.PublicKey, ed25519.PublicKeySize)
}
