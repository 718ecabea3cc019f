package membership

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A browser may repeat a chat's request at any member, and the repeat must find the first run. So each chat first goes to the member
// that ranks first for its ID, whatever limits its route has. That member runs it, or refers it to the route's owner. Chats thus
// spread over the members unless they need scheduling, and one member's death ends only its share of them.

// answerPrefix starts the routing key of a chat. No node claims such a target, so the best-ranked available member gets it.
const answerPrefix = targetPrefix + "answer\x00"

// viaAnswerHolder is ViaOwner for a chat.
func (c *Cluster) viaAnswerHolder(w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration) int {
	call := c.ownerCall(r, q, wait)
	spreads := c.cfg.RouteOwners.SpreadsAnswers()
	if spreads {
		id, _, _ := answers.MarkOf(r.Header)
		call.Key = answerPrefix + id
	}
	if status := c.forwarder.ToOwner(w, r, call); status != 0 || !spreads {
		return status
	}
	request, kept := answers.RequestOf(r, q, false)
	table := c.cfg.Answers()
	if !kept || !table.Refer(request, c.needsOwner(r, q)) {
		return 0
	}
	defer table.Refer(request, true) // a repeat follows the end of the connection, which may be much later
	call = c.ownerCall(r, q, wait)
	call.SecondHop = true
	call.Header.Set(answers.OrdinaryHeader, answers.Referred)
	return c.forwarder.ToOwner(w, r, call)
}
