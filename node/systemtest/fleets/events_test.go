package fleets

import (
	"fmt"
	"slices"
	"strings"
)

type eventKind string

const (
	// A client's requests.
	submit     eventKind = "submit"
	resubmit   eventKind = "resubmit" // of a job that was acknowledged
	ordered    eventKind = "ordered"  // a submission with an order key
	lookup     eventKind = "lookup"
	cancelJob  eventKind = "cancel"
	auditJob   eventKind = "audit" // a lookup after the load
	proxyPost  eventKind = "proxy-POST"
	proxyGet   eventKind = "proxy-GET"
	pageGet    eventKind = "page-GET"
	pagePost   eventKind = "page-POST"
	commandAck eventKind = "command" // of a WebSocket session
	// appendMessage is a server's message to an inbox, and inboxJob the submission of a job whose result goes there.
	appendMessage eventKind = "append"
	inboxJob      eventKind = "inbox-job"

	// What a backend receives.
	run        eventKind = "run"
	webhook    eventKind = "webhook"
	commandRun eventKind = "command-run"

	// What the client of a session receives.
	received     eventKind = "received"
	replayed     eventKind = "replayed" // in the replay of the whole session after the load
	gap          eventKind = "gap"      // its cursor was rejected
	sessionError eventKind = "error"
	disconnected eventKind = "disconnected"

	// An operator's commands.
	pause        eventKind = "pause"
	resume       eventKind = "resume"
	cancelFilter eventKind = "filter"
	deleteJob    eventKind = "delete-job"
	deleteFilter eventKind = "delete-filter"
	deleteUser   eventKind = "delete-user"
	// deletedLookup is the read of a job before or after its deletion.
	deletedLookup eventKind = "deleted-lookup"

	// What an operator sees.
	startFailed  eventKind = "start-failed"
	stopped      eventKind = "stopped"
	drainRequest eventKind = "drain"
	drained      eventKind = "drained"
	forgetNode   eventKind = "forget"
	takeOverNode eventKind = "takeover"
	fleetFault   eventKind = "fleet-fault"   // of aquifer fleet, after the load
	notReady     eventKind = "not-ready"     // after the load
	inLostStore  eventKind = "in-lost-store" // an inbox's message that was in a Valkey when the fleet lost that
)

var submissions = []eventKind{submit, resubmit, ordered}

// event is something that a client, a backend or an operator saw.
type event struct {
	kind    eventKind
	key     key
	node    string // that the client called, or that called the backend
	at, end float64
	retry   bool
	status  int    // 0 without a response
	id      string // of a job or a message
	text    string // a job's status, or else a body or an error
}

func (e event) ok() bool { return e.status/100 == 2 }

func (e event) String() string {
	return fmt.Sprintf("[%.3f +%.3f %s %s at %s: %d %s %.200q]", e.at, e.end-e.at, e.kind, e.key, e.node, e.status, e.id, e.text)
}

func ofKind(events []event, kinds ...eventKind) []event {
	return filter(events, func(e event) bool { return slices.Contains(kinds, e.kind) })
}

// key identifies one piece of a client's work, and is its idempotency key. It has a region, a workload and a number: ord.job.17.
type key string

func newKey(region, workload string, n int) key {
	return key(fmt.Sprintf("%s.%s.%d", region, workload, n))
}

func (k key) region() string { return regionOf(string(k)) }

func (k key) workload() string {
	_, rest, _ := strings.Cut(string(k), ".")
	workload, _, _ := strings.Cut(rest, ".")
	return workload
}

func (k key) number() (n int) {
	fmt.Sscan(string(k[strings.LastIndex(string(k), ".")+1:]), &n)
	return n
}

// result returns the body with which a backend responds.
func (k key) result() string { return "did " + string(k) }

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, v := range all {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}

func oneOf[T comparable](v T, set ...T) bool { return slices.Contains(set, v) }
