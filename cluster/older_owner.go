package cluster

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// unsupported reports whether resp is the 400 with which a node of an older release rejects a feature of the request.
// The response body stays readable from its start.
func (t *forwarding) unsupported(resp *peerResponse) bool {
	if t.call.Unsupported == "" || resp.StatusCode != http.StatusBadRequest {
		return false
	}
	start, _ := io.ReadAll(io.LimitReader(resp.Body, maxDrainBytes)) // the relay reads again and reports an error
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), resp.Body), resp.Body}
	return bytes.Contains(start, []byte(t.call.Unsupported))
}

// writeOlderOwner asks the client to retry a valid request that m cannot serve until it is upgraded.
func (t *forwarding) writeOlderOwner(m Member) int {
	return writeRetryLater(t.w, http.StatusServiceUnavailable, errorBody{
		Error: "the owner of this tenant must be upgraded: " + t.call.Unsupported, OwnerID: m.ID,
	})
}

// lacksRoute reports whether a member responded that it does not have the route of the request's Call.Feature. A mux responds in
// plain text, whereas the 404 for a missing item is JSON, and a 404 that an owner relays from a target has OwnerHeader.
func (t *forwarding) lacksRoute(resp *peerResponse) bool {
	return t.call.Feature != "" && resp.StatusCode == http.StatusNotFound && resp.Header.Get(OwnerHeader) == "" &&
		!strings.Contains(resp.Header.Get("Content-Type"), "json")
}

// writeOlderRelease responds that the request needs a member that has not been upgraded yet.
func (t *forwarding) writeOlderRelease(id string) int {
	return writeRetryLater(t.w, http.StatusServiceUnavailable, errorBody{
		Error: fmt.Sprintf("node %s runs an older release, which does not support %s; upgrade that node", id, t.call.Feature), OwnerID: id,
	})
}
