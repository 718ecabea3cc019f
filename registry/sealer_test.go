package registry_test

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/registry"
)

// fakeSealer is a Sealer that records its calls. Only the registration under test calls it.
type fakeSealer struct {
	calls     []string
	introduce func(ctx context.Context)
	encrypt   func(body []byte) []byte
	err       error
}

func (n *fakeSealer) Introduce(ctx context.Context, to *url.URL) {
	n.calls = append(n.calls, "introduce "+to.Host)
	if n.introduce != nil {
		n.introduce(ctx)
	}
}

func (n *fakeSealer) Seal(to *url.URL, body []byte) (http.Header, []byte, error) {
	n.calls = append(n.calls, "seal "+to.Host)
	if n.encrypt != nil {
		body = n.encrypt(body)
	}
	return http.Header{"X-L8-Signature": {"signed"}, "Content-Type": {"application/l8-encrypted"}}, body, n.err
}

func sealedBy(n *fakeSealer) func(*registry.Config) {
	return func(c *registry.Config) { c.Sealer = n }
}

// The Sealer's output is what is sent. Introduce runs before every ping except the final one.
func TestPingsAreSigned(t *testing.T) {
	n := &fakeSealer{encrypt: func(body []byte) []byte {
		slices.Reverse(body)
		return body
	}}
	withRunning(t, func(s *fixture) {
		s.reg.Drain()
		synctest.Wait()
		s.stop()
		want := []string{
			"introduce " + controlPlane, "seal " + controlPlane, "introduce " + controlPlane, "seal " + controlPlane, "seal " + controlPlane,
		}
		if !slices.Equal(n.calls, want) {
			s.Errorf("asked to %q", n.calls)
		}
		const sealed = `}"Z00:00:00T10-10-0002":"ta_detroper","evitca":"etats","0007":"trop"{`
		p := s.canalis.Pings()[0]
		if p.Body != sealed || p.Header.Get("X-L8-Signature") != "signed" || p.Header.Get("Content-Type") != "application/l8-encrypted" {
			s.Errorf("sent %s with %v", p.Body, p.Header)
		}
	}, sealedBy(n))
}

// If Seal fails, the ping is not sent and counts as failed.
func TestSealFails(t *testing.T) {
	n := &fakeSealer{err: errors.New("no entropy")}
	withRunning(t, func(s *fixture) {
		synctest.Sleep(4 * time.Second)
		s.stop()
		if len(s.canalis.Pings()) != 0 || s.log.count(`error="seal: no entropy"`) != 3 {
			s.Errorf("%d pings: %s", len(s.canalis.Pings()), &s.log.text)
		}
		s.counted(registry.Active, "failed", 3)
		s.counted(registry.Offline, "failed", 1)
	}, sealedBy(n), jitter(0))
}

// A hanging handshake delays a ping but does not prevent it. A drain or a shutdown cancels the handshake.
func TestHangingHandshakeDelaysPing(t *testing.T) {
	n := &fakeSealer{introduce: func(ctx context.Context) { <-ctx.Done() }}
	withRunning(t, func(s *fixture) {
		synctest.Sleep(time.Hour)
		if gaps := s.gaps(0); slices.Max(gaps) != 15*time.Second || slices.Min(gaps) != 15*time.Second || s.canalis.Lapses() != 0 {
			s.Errorf("pinged after %v", gaps)
		}
		if took := s.stop(); took != 0 {
			s.Errorf("stopping took %v", took)
		}
		s.states(registry.Active, registry.Offline)
	}, sealedBy(n), jitter(0))
}

// A state that is superseded during the handshake is not reported.
func TestDrainDuringHandshake(t *testing.T) {
	n := &fakeSealer{introduce: func(ctx context.Context) { <-ctx.Done() }}
	withRunning(t, func(s *fixture) {
		time.Sleep(time.Second)
		s.reg.Drain()
		synctest.Sleep(11 * time.Second)
		s.states(registry.Draining)
		s.counted(registry.Active, "failed", 0)
	}, sealedBy(n))
}
