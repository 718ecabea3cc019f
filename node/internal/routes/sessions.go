package routes

import (
	"cmp"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/wire/mcpwire"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// An MCP server may wait for a message from its client, such as the answer to an elicitation, while the tool call holds its slot. Such
// a message therefore needs no slot, once a response has shown that its session exists. A success alone does not show that, because a
// stateless server ignores the session's ID.

const (
	// maxSlotlessBytes is the size of the largest message that needs no slot. It allows for a model's output, in answer to sampling.
	maxSlotlessBytes = 256 << 10
	// confirmed stands for any backend in waitlist.sessions. The pool knows which one it is.
	confirmed issuers.Account = 1
)

// inspectMessage completes the job.Call of a waiting client's plain call, if that names an MCP session.
func (s *Service) inspectMessage(route *routing.Route, q *job.Request, content []byte) {
	inHeader, _ := q.Header(mcpwire.SessionHeader)
	id := cmp.Or(inHeader, mcpwire.SessionInQuery(q.URL))
	smallPost := q.Method == http.MethodPost && len(content) <= maxSlotlessBytes
	if id == "" || !smallPost {
		return
	}
	switch kind := mcpwire.KindOf(content); {
	case kind == mcpwire.Request && inHeader == "":
		q.Call.SSESession = uint64(issuers.OfSession(id))
	case kind == mcpwire.OneWay && s.waitlists.of(cmp.Or(route.URL, route.Pool)).hasSession(issuers.OfSession(id)):
		q.Call.Class = job.SlotlessClass
	}
}

func (l *waitlist) hasSession(k issuers.Key) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sessions.Issuer(k) == confirmed
}

// confirmSession records the session that a response shows to exist. Servers repeat the session's ID in later
// responses, so a node learns it again after a restart.
func (w *waiter) confirmSession(status int, h http.Header) {
	if status >= http.StatusMultipleChoices || !w.call.IsPlain() {
		return
	}
	var k issuers.Key
	switch id := h.Get(mcpwire.SessionHeader); {
	case id != "":
		k = issuers.OfSession(id)
	case w.call.SSESession != 0 && status == http.StatusAccepted: // the result follows on the session's stream
		k = issuers.Key(w.call.SSESession)
	default:
		return
	}
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	w.list.sessions.Found(k, confirmed)
}
