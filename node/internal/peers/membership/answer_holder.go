package membership

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A browser may repeat a chat's request at any member, and the repeat must find the first run. So each chat first goes
// to its holder, the member that ranks first for its ID, whatever limits its route has. The holder runs it, or refers
// the sender to the route's owner. Chats thus spread over the members unless they need scheduling, and one member's
// death ends only its share of them. A referred chat does not depend on its holder.

// answerPrefix starts the routing key of a chat. No node claims such a target, so the best-ranked member gets it.
const answerPrefix = targetPrefix + "answer\x00"

// viaAnswerHolder is ViaOwner for a chat.
func (c *Cluster) viaAnswerHolder(w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration) int {
	isForwarded := cluster.Forwarded(r.Context())
	toHolder := r.Header[answers.HolderHeader] != nil
	if !isForwarded { // an application with a server at each member expects a chat's requests at one of them
		toHolder = !c.hasServerAtEachMember(q)
	}
	if toHolder {
		status, referred := c.toAnswerHolder(w, r, q, wait)
		if !referred {
			return status
		}
		if isForwarded {
			return cluster.WriteReferral(w)
		}
	}
	call := c.ownerCall(r, q, wait)
	call.Header.Del(answers.HolderHeader)
	return c.forwarder.ToOwner(w, r, call)
}

// toAnswerHolder forwards a chat to its holder, which may be this node. status is 0 unless the client has a response.
func (c *Cluster) toAnswerHolder(
	w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration,
) (status int, referred bool) {
	id, _, _ := answers.MarkOf(r.Header)
	call := c.ownerCall(r, q, wait)
	call.Key = answerPrefix + id
	call.Header.Set(answers.HolderHeader, "true")
	call.Referred = func() { referred = true }
	if status = c.forwarder.ToOwner(w, r, call); status != 0 || referred {
		return status, referred
	}
	_, isOwner := c.RouteOwner(q.Route)
	return 0, c.cfg.Answers().Refer(r, q, !isOwner && c.needsOwner(r, q))
}
