// Package bundle lets concurrent short requests to one member share an HTTP request. Sending and receiving a request costs a node
// almost as much as running a job, so a busy cluster would otherwise spend its extra nodes on talking to each other.
//
// A bundle changes only how requests travel. Each keeps its own headers, context and response, and its usual handler serves it.
// Nothing waits for a timer or for an earlier request: a bundle holds the requests that were ready to run at the same moment, and
// the member sends each response as soon as it has it.
//
// A bundle has up to 64 submissions, status polls and key lookups. If it fails, each of them gets that error. It is bounded in
// bytes, because the member holds the responses in memory: a request of more than 8 KB goes alone, and the responses over 8 KB
// share 96 KB. The sender repeats a poll alone if its response does not fit. Beyond twice that size, the member returns the
// remaining polls unserved, so that it does not produce each large response twice.
package bundle

import (
	"net/http"
	"strings"
)

// Path is where a member receives bundles.
const Path = "/internal/bundle"

const (
	// maxBodyBytes keeps a full bundle within the 1 MiB that every member accepts from a peer.
	maxBodyBytes = 8 << 10
	// smallResponseBytes is the size up to which a response to a GET does not count toward maxResponseBytes.
	smallResponseBytes = 8 << 10
	// maxResponseBytes limits the sum of a bundle's larger responses to GETs. The member holds them in memory, and later responses
	// wait behind them. The sender fetches those that do not fit alone.
	maxResponseBytes = 96 << 10
)

// carries reports whether a bundle may hold a request. It must be a submission, a key lookup or a status poll, whose response is
// short and comes at once.
func carries(method, path string) bool {
	if method == http.MethodGet {
		id, aboutJob := strings.CutPrefix(path, "/jobs/")
		return aboutJob && !strings.Contains(id, "/") || path == "/results"
	}
	switch path {
	case "/jobs", "/internal/jobs/batch", "/internal/cluster/keys":
		return method == http.MethodPost
	}
	return false
}
