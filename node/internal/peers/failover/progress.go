package failover

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
)

// progress is what a drain has left, on one node or in the region.
type progress struct {
	// CommandAt identifies the drain.
	CommandAt int64
	// Starting counts the nodes that have yet to finish their first pass, or a long one.
	Starting int
	// Left counts the unfinished jobs, pending webhooks and transcripts. BatchLines and Waiting are among them.
	Left, BatchLines int
	Waiting          obstacles
	// Results counts the finished jobs that the destination lacks.
	Results  int
	Problems []string
}

func (p progress) done() bool { return p.Left == 0 && p.batchesMayMove() }

// batchesMayMove reports whether the destination has all files, lines and results, without which it would run lines again.
func (p progress) batchesMayMove() bool {
	return p.Starting+p.BatchLines+p.Results+len(p.Problems) == 0
}

func (p progress) sentences(region string) []string {
	return slices.Concat(p.Problems, p.Waiting.sentences(drainCommand+region))
}

// regionProgress adds up the progress of the members.
func (s *Service) regionProgress() progress {
	r := s.Records.of(s.Region)
	if !r.Drained {
		return progress{}
	}
	reports := make(map[string]progress)
	for _, st := range s.recent() {
		if st.From.Region == s.Region {
			reports[st.From.ID] = st.Own
		}
	}
	s.locked(func() { reports[s.NodeID] = s.own })
	return sumProgress(r, append(s.possibleHolders(reports), s.NodeID), reports)
}

// possibleHolders returns the other members, present or away, that are not cleared.
func (s *Service) possibleHolders(reports map[string]progress) []string {
	present := s.members().PeerIDs()
	return slices.DeleteFunc(append(present, s.Census.Away(census.Work, present)...), func(id string) bool {
		_, responds := reports[id]
		return !responds && s.Census.Cleared(id)
	})
}

// sumProgress adds up the reports of nodes. Once the drain is done, they may stop or restart.
func sumProgress(r record, nodes []string, reports map[string]progress) progress {
	total := progress{CommandAt: r.CommandAt, Waiting: make(obstacles)}
	for _, id := range nodes {
		switch p, responds := reports[id]; {
		case p.CommandAt == r.CommandAt:
			total.Starting += p.Starting
			total.Left += p.Left
			total.BatchLines += p.BatchLines
			total.Results += p.Results
			total.Problems = append(total.Problems, p.Problems...)
			for reason, jobs := range p.Waiting {
				total.Waiting.add(reason, jobs)
			}
		case r.Done:
		case responds || time.Since(r.learnedAt) < spreadTime:
			total.Starting++
		default:
			total.Problems = append(total.Problems, "node "+id+" may have jobs, and is down. Start it, "+
				"or give them up with `aquifer cluster forget "+display.ShellWord(id)+"`")
		}
	}
	slices.Sort(total.Problems)
	total.Problems = slices.Compact(total.Problems)
	return total
}
