package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/network/bundle"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
)

// GateConfig configures the peer authentication middleware. See NewGate.
type GateConfig struct {
	Seal Seal
	// MaxBodyBytes caps the body of a signed request, which is held in memory to verify its hash; 0 means no limit.
	MaxBodyBytes int64
	Logger       *slog.Logger
	// Registerer registers the metrics; nil disables them.
	Registerer prometheus.Registerer
}

// peerAuth is the middleware that verifies peer signatures. See NewGate.
type peerAuth struct {
	GateConfig
	next     http.Handler
	rejected *prometheus.CounterVec
	logLimit ratelog.Limiter
}

// NewGate returns middleware that authenticates requests from other nodes and passes requests on to next. It strips the peer
// headers from every request and exposes their content through HopOf. If a secret is configured, it trusts those headers only
// when the request has a valid signature.
//
// A request with an invalid signature gets a 401. Its sender considers itself a peer, so serving it as a client could forward the
// request in a loop.
func NewGate(next http.Handler, c GateConfig) http.Handler {
	return &peerAuth{GateConfig: c, next: next, rejected: promauto.With(c.Registerer).NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_peer_refused_total",
		Help: "Peer requests rejected with 401 for an invalid signature, by reason. broken and body: the peer secrets differ; old: the " +
			"clocks differ by over 30 s; not_for_us: a node's address is wrong.",
	}, []string{"reason"})}
}

func (g *peerAuth) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case !hasPeerHeaders(r.Header):
	case !g.Seal.Enforced() && g.Seal.misdirected(r):
		g.reject(w, r, ErrSealNotForUs)
		return
	case !g.Seal.Enforced():
		hop, ok := parseHop(r.Header)
		r = stripPeerHeaders(r, hop, ok)
	case r.Header.Get(signatureHeader) == "":
		r = stripPeerHeaders(r, Hop{}, false)
	default:
		var err error
		if r, err = g.authenticate(w, r); err != nil {
			g.reject(w, r, err)
			return
		}
	}
	if r.URL.Path == bundle.Path {
		if _, fromPeer := HopOf(r); fromPeer {
			bundle.Serve(w, r, http.HandlerFunc(g.serveBundled), g.Logger)
			return
		}
	}
	g.next.ServeHTTP(w, r)
}

// serveBundled serves a request from a bundle, whose signature covers it.
func (g *peerAuth) serveBundled(w http.ResponseWriter, r *http.Request) {
	ofBundle, _ := HopOf(r)
	hop, _ := parseHop(r.Header)
	hop.From, hop.Sealed = ofBundle.From, ofBundle.Sealed
	for _, name := range peerHeaders() {
		delete(r.Header, name)
	}
	g.next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), hopKey{}, hop)))
}

// authenticate verifies the signature and the body hash. It returns the request with its Hop attached and its peer headers
// stripped.
func (g *peerAuth) authenticate(w http.ResponseWriter, r *http.Request) (*http.Request, error) {
	if err := g.Seal.verifyHeaders(r); err != nil {
		return r, err
	}
	body, err := g.readBody(w, r)
	if err == nil {
		err = verifyBody(r, body)
	}
	if err != nil {
		return r, err
	}
	hop, ok := parseHop(r.Header)
	hop.Sealed = true
	hop.signature = r.Header.Get(signatureHeader)
	r = stripPeerHeaders(r, hop, ok)
	r.Body = io.NopCloser(&net.Buffers{body}) // drops the body once it is read, because the request may then wait for minutes
	return r, nil
}

// peerBodyTimeout bounds the time to read the body of a peer's request.
const peerBodyTimeout = time.Minute

func (g *peerAuth) readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	if r.Body == nil || r.Body == http.NoBody {
		return nil, nil
	}
	rc := http.NewResponseController(w)
	_ = rc.SetReadDeadline(time.Now().Add(peerBodyTimeout)) // fails only if w does not support deadlines
	src := r.Body
	if g.MaxBodyBytes > 0 {
		src = http.MaxBytesReader(w, src, g.MaxBodyBytes)
	}
	body, err := io.ReadAll(src)
	if err == nil {
		_ = rc.SetReadDeadline(time.Time{})
	}
	return body, err
}

func (g *peerAuth) reject(w http.ResponseWriter, r *http.Request, err error) {
	var large *http.MaxBytesError
	reason := brokenSignature
	switch {
	case errors.As(err, &large):
		w.Header().Set("Connection", "close")
		writeError(w, http.StatusRequestEntityTooLarge, errorBody{Error: "the body is too large", LimitBytes: g.MaxBodyBytes})
		return
	case errors.Is(err, ErrSealOld):
		reason = "old"
	case errors.Is(err, ErrSealNotForUs):
		reason = notForUs
		w.Header().Set("Connection", "close") // the sender must resolve the address again
	case errors.Is(err, ErrSealBody):
		reason = "body"
	case !errors.Is(err, ErrSealBroken):
		writeError(w, http.StatusBadRequest, errorBody{Error: "the body could not be read"})
		return
	}
	g.rejected.WithLabelValues(reason).Inc()
	if _, ok := g.logLimit.Allow(time.Minute); ok { // a rejected peer probes again every second
		g.Logger.WarnContext(r.Context(), "peer request rejected",
			"remote", r.RemoteAddr, "claims", fmt.Sprintf("%.64s", r.Header.Get(fromHeader)), "error", err)
	}
	w.Header().Set(refusedHeader, reason)
	writeError(w, http.StatusUnauthorized, errorBody{Error: err.Error()})
}
