package rebalance

import (
	"encoding/json"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Path is the route at which an owner says whether it takes the work for a target.
const Path = "/internal/cluster/rebalance"

// maxListedQueues keeps a response below the 1 MiB that a node reads of it.
const maxListedQueues = 16_384

// question is the JSON body of a POST to Path.
type question struct {
	Target string `json:"target"`
	Route  string `json:"route,omitempty"`
	// Guards and Override are those of the sender. Work must neither escape a rule, nor meet a new one.
	Guards   string         `json:"guards"`
	Override store.Override `json:"override"`
}

// terms is the body of the response.
type terms struct {
	Takes bool `json:"takes"`
	// Room is how many more jobs the target's backlog may have.
	Room int `json:"room"`
	// Queues is the result of queueLengths at the owner.
	Queues map[uint64]int `json:"queues,omitempty"`
}

// ServeHTTP serves Path.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q question
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the question cannot be read: "+err.Error())
		return
	}
	stable := s.members.unchangedFor(stableFor / 2) // two nodes do not notice a change at the same moment
	alike := q.Guards == s.Guards && q.Override == s.overrideOf(q.Target) && (q.Route == "" || s.HasRoute(q.Route))
	takes := stable && alike && s.Enabled() && s.Mover.Monitor.Connects(r.Context(), q.Target)
	httpjson.Write(w, http.StatusOK, terms{Takes: takes, Room: s.Room(q.Target), Queues: s.queueLengths(q.Target, maxListedQueues)})
}

// queueLengths returns the unfinished jobs in the longest tenant queues of a target, by job.QueueName.Owner.
func (s *Service) queueLengths(target string, most int) map[uint64]int {
	_, queues, _ := s.Jobs.View(target, most)
	lengths := make(map[uint64]int, len(queues))
	for _, q := range queues {
		lengths[q.Tenant.Name().Owner] += q.Backlog
	}
	return lengths
}

// overrideOf leaves out the times, which differ between nodes.
func (s *Service) overrideOf(target string) store.Override {
	o := s.Override(job.Lane{Target: target}.Host())
	return store.Override{Paused: o.Paused, RPS: o.RPS, MaxConcurrent: o.MaxConcurrent}
}
