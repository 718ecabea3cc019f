package carry

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The routes on which a node takes orders, their cancellations, and the slots of stranded streams.
const (
	OrderPath  = "/internal/carry/order"
	CancelPath = "/internal/carry/cancel"
	SlotsPath  = "/internal/carry/slots"
)

// offerHeader marks a forwarded call whose sender can carry it. Its value is a ticket and a hash of the body.
const offerHeader = "X-Aquifer-Cluster-Offer"

func formatOffer(ticket string, bodyHash uint64) []string {
	return []string{ticket + " " + strconv.FormatUint(bodyHash, 16)}
}

// OfferOf returns the offer in a request that a member has forwarded, or nil.
func OfferOf(r *http.Request) *job.Offer {
	values := r.Header[offerHeader]
	if values == nil {
		return nil
	}
	ticket, digits, _ := strings.Cut(values[0], " ")
	bodyHash, err := strconv.ParseUint(digits, 16, 64)
	hop, _ := cluster.HopOf(r)
	if err != nil || !hop.Forwarded {
		return nil
	}
	return &job.Offer{Member: hop.From, Ticket: ticket, BodyHash: bodyHash}
}

// orderID identifies one request of an offered call. It is also the body of a cancellation.
type orderID struct {
	Ticket string `cbor:"1,keyasint"`
	Random uint64 `cbor:"2,keyasint"`
}

// order tells a carrier to send a request.
type order struct {
	ID orderID `cbor:"1,keyasint"`
	// Backend is the member of the route's pool, or "" if the route has one URL.
	Backend string `cbor:"2,keyasint,omitempty"`
	// URL and Headers lack the backend's API key. routing.KeyPlacesHeader asks the carrier to add it.
	URL     string       `cbor:"3,keyasint"`
	Host    string       `cbor:"4,keyasint,omitempty"`
	Headers []job.Header `cbor:"5,keyasint,omitempty"`
	// Body replaces the client's, unless it is empty.
	Body []byte `cbor:"6,keyasint,omitempty"`
	// Timeout limits the whole exchange, or each silence of a web request's backend. 0 means no limit.
	Timeout time.Duration `cbor:"7,keyasint,omitempty"`
	// Whole asks for every event, because the owner looks for IDs in them.
	Whole bool `cbor:"8,keyasint,omitempty"`
	// Call has what the carrier needs to count the tokens.
	Call job.Call `cbor:"9,keyasint"`
	// KeyDigest is that of dispatch.Call.
	KeyDigest uint32 `cbor:"10,keyasint,omitempty"`
	// Isolation is the value of the call's mark.Header, or "".
	Isolation string `cbor:"11,keyasint,omitempty"`
}

// report is one of the values in the response to an order. Those of interim responses come first. The next has the
// final Status, unless it is the last.
type report struct {
	Status int         `cbor:"1,keyasint,omitempty"`
	Header http.Header `cbor:"2,keyasint,omitempty"`
	Length int64       `cbor:"3,keyasint,omitempty"`
	// Trailer has the announced names in the first report, and the values in the last.
	Trailer http.Header `cbor:"4,keyasint,omitempty"`
	// Carriable is set if the carrier keeps a copy of the body for the client.
	Carriable bool `cbor:"5,keyasint,omitempty"`

	// Data is the next part of the body. If Elided is set, events in it are empty or missing.
	Data   []byte `cbor:"6,keyasint,omitempty"`
	Elided bool   `cbor:"7,keyasint,omitempty"`

	Last bool `cbor:"8,keyasint,omitempty"`
	// Error, Cause and Sent are those of an egress.Error. Without Sent, the owner sends the request itself.
	Error string       `cbor:"9,keyasint,omitempty"`
	Cause egress.Cause `cbor:"10,keyasint,omitempty"`
	Sent  bool         `cbor:"11,keyasint,omitempty"`
	// Counted is set if the carrier has counted the call.
	Counted bool `cbor:"12,keyasint,omitempty"`
}

// lastReport returns the report of an exchange that has ended with err, which is nil after a whole response.
func lastReport(err error) report {
	r := report{Last: true}
	if err == nil {
		return r
	}
	r.Error, r.Cause, r.Sent = err.Error(), egress.Canceled, true
	if e, ok := errors.AsType[*egress.Error](err); ok {
		r.Cause, r.Sent = e.Cause, e.Sent
	}
	return r
}

// err returns the error of a last report, or io.EOF after a whole response.
func (r *report) err() error {
	if r.Error == "" {
		return io.EOF
	}
	return &egress.Error{Cause: r.Cause, Sent: r.Sent, Err: errors.New(r.Error)}
}

// decoding accepts invalid UTF-8, which a header may have.
var decoding, _ = cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // the options are valid

func encode(v any) []byte {
	data, _ := cbor.Marshal(v) // fails only for channels and functions
	return data
}

// maxMessageBytes is the size of a body that every member accepts from a peer.
const maxMessageBytes = 1 << 20

// readMessage decodes the body of a member's request into v, and returns the member. If that fails, it responds with an
// error. It reads the body to its end, because the server notices a closed connection only from there on.
func readMessage(w http.ResponseWriter, r *http.Request, v any) (from string, ok bool) {
	data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxMessageBytes))
	if err == nil {
		err = decoding.Unmarshal(data, v)
	}
	if err != nil {
		http.Error(w, fmt.Sprint("invalid message: ", err), http.StatusBadRequest)
		return "", false
	}
	hop, _ := cluster.HopOf(r)
	return hop.From, true
}
