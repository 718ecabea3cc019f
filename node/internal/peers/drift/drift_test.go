package drift

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// peer is a cluster whose only other member is b.
type peer struct{ b *Monitor }

func (peer) PeerIDs() []string { return []string{"b"} }

func (p peer) Post(ctx context.Context, _, path string, body []byte) ([]byte, error) {
	w := httptest.NewRecorder()
	p.b.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body)))
	return w.Body.Bytes(), nil
}

func TestMembersAgreeUnderAnySharedSecret(t *testing.T) {
	for _, c := range []struct {
		secrets       []string
		configuration string
		differing     int
	}{
		{[]string{"old"}, "same", 0},
		{[]string{"new", "old"}, "same", 0},
		{[]string{"new", "old"}, "other", 1},
		{[]string{"new"}, "same", 1},
	} {
		b := NewMonitor("b", nil)
		b.Set(c.secrets, []byte(c.configuration))
		a := NewMonitor("a", peer{b})
		a.Set([]string{"old"}, []byte("same"))
		if unknown := a.Refresh(t.Context()); unknown != nil || len(a.Differing()) != c.differing {
			t.Errorf("%+v: unknown %v, differing %v", c, unknown, a.Differing())
		}
	}
}

func TestDigestsOfV0120AreNotCompared(t *testing.T) {
	type released struct {
		From    string   `cbor:"1,keyasint"`
		Digests []string `cbor:"4,keyasint"`
	}
	m := NewMonitor("a", peer{})
	m.Set(nil, []byte("same"))
	_, err := exchange.Send(t.Context(), peer{m}, "a", PeerPath, released{"b", []string{"another form"}})
	if err != nil || m.Differing() != nil {
		t.Errorf("%v differ: %v", m.Differing(), err)
	}
}
