package cluster

import (
	"context"
	"net/http"
	"slices"
	"strings"
)

// Request headers that nodes send to each other. If a secret is configured, they are ignored unless the request is signed.
const (
	// forwardedHeader is "true" on a forwarded request, which must not be forwarded again.
	forwardedHeader = "X-Aquifer-Cluster-Forwarded"
	// fromHeader is the ID of the sending node.
	fromHeader = "X-Aquifer-Peer"
	// triedHeader lists the IDs of the members that the sender found unusable, or "-" if there are none. Its presence asks the
	// receiver to verify that it is the owner.
	triedHeader = "X-Aquifer-Cluster-Tried"
	// The remaining headers carry the signature and the values that it covers.
	toHeader        = "X-Aquifer-Peer-To"
	timeHeader      = "X-Aquifer-Peer-Time"
	bodyHeader      = "X-Aquifer-Peer-Body"
	signatureHeader = "X-Aquifer-Peer-Signature"
)

// Response headers.
const (
	// OwnerHeader is the response header that carries the ID of the node that responded as the owner.
	OwnerHeader = "X-Aquifer-Cluster-Owner"
	// CarrierHeader carries the ID of the node that has read a stream from the backend, if that is not the owner.
	CarrierHeader = "X-Aquifer-Cluster-Carrier"
	// misplacedHeader is set by a node that rejects a request because it is not the owner. The value is the ID of the owner in
	// that node's view.
	misplacedHeader = "X-Aquifer-Cluster-Misplaced"
	// unsettledHeader is "true" if a node rejects a request because it is unsettled, or declines it.
	unsettledHeader = "X-Aquifer-Cluster-Unsettled"
	// referredHeader is "true" if a node returns a request for its sender to place under another key.
	referredHeader = "X-Aquifer-Cluster-Referred"
	// refusedHeader gives the reason why a node rejected a signature.
	refusedHeader = "X-Aquifer-Peer-Refused"
)

// notForUs is the value of refusedHeader for a valid signature that is addressed to another node.
const notForUs = "not_for_us"

// brokenSignature is the value of refusedHeader for a signature that matches no secret.
const brokenSignature = "broken"

func peerHeaders() [7]string {
	return [...]string{forwardedHeader, fromHeader, triedHeader, toHeader, timeHeader, bodyHeader, signatureHeader}
}

// hasPeerHeaders reports whether h contains a header that only nodes may send.
func hasPeerHeaders(h http.Header) bool {
	for _, name := range peerHeaders() {
		if _, there := h[name]; there {
			return true
		}
	}
	return false
}

// Hop describes a request that came from another node.
type Hop struct {
	// From is the ID of the sending node, or empty if the sender gave none.
	From string
	// Sealed reports whether a signature authenticates From. It is always false without a secret.
	Sealed bool
	// signature is that of the request, to which a signed response is bound.
	signature string
	// Forwarded reports whether the request was forwarded, in which case this node must not forward it again.
	Forwarded bool
	// Tried lists the members that the sender found unusable. Decide reports whether the sender asks this node to verify that it
	// is the owner.
	Tried  []string
	Decide bool
}

type hopKey struct{}

// HopOf returns the Hop of a request and reports whether the request came from another node. Only requests that have passed
// through NewGate have a Hop.
func HopOf(r *http.Request) (Hop, bool) {
	h, ok := r.Context().Value(hopKey{}).(Hop)
	return h, ok
}

// Forwarded reports whether ctx belongs to a request that another node forwarded.
func Forwarded(ctx context.Context) bool {
	h, _ := ctx.Value(hopKey{}).(Hop)
	return h.Forwarded
}

// parseHop reads the peer headers of a request from a trusted sender.
func parseHop(h http.Header) (Hop, bool) {
	hop := Hop{From: h.Get(fromHeader), Forwarded: h.Get(forwardedHeader) == "true"}
	if tried := h.Get(triedHeader); tried != "" && hop.Forwarded {
		hop.Decide = true
		hop.Tried = slices.DeleteFunc(strings.Split(tried, ","), func(id string) bool { return CheckID(id) != nil || id == "-" })
	}
	return hop, hop.Forwarded || hop.From != ""
}

// stripPeerHeaders returns a copy of r without the peer headers. If isHop is true, the copy carries hop in its context.
func stripPeerHeaders(r *http.Request, hop Hop, isHop bool) *http.Request {
	ctx := r.Context()
	if isHop {
		ctx = context.WithValue(ctx, hopKey{}, hop)
	}
	r = r.WithContext(ctx)
	r.Header = r.Header.Clone()
	for _, name := range peerHeaders() {
		delete(r.Header, name)
	}
	return r
}

func (h Hop) writeTo(to http.Header) {
	to[forwardedHeader] = []string{"true"}
	to[fromHeader] = []string{h.From}
	if h.Decide {
		tried := "-"
		if len(h.Tried) > 0 {
			tried = strings.Join(h.Tried, ",")
		}
		to[triedHeader] = []string{tried}
	}
}
