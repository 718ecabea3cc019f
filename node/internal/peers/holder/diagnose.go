package holder

import (
	"net/url"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
)

// retryAfter is that of the faults which end once a holder or its ward has made progress.
const retryAfter = time.Second

func isLoopbackURL(address string) bool {
	u, err := url.Parse(address)
	return err == nil && hostname.IsLoopback(u.Host)
}

// Status returns the replication entry of GET /health.
func (s *Service) Status() apiwire.Replication {
	status := s.replicator.Status()
	status.Holder, status.Fenced = s.choice().Holder, s.waitsFor() != nil
	for _, w := range s.ownWards() {
		if w.Phase != taken && !w.Released {
			status.Wards = append(status.Wards, w.Node)
		}
	}
	return status
}

// SoleCopies counts the copies of the wards that have crashed or are restoring, and warns if there are any. It is for
// the end of a shutdown, after which an operator may delete the disk.
func (s *Service) SoleCopies() (n int) {
	for _, w := range s.store.all() {
		r, latest, e := w.record.Load(), s.table.placeOf(w.id), s.node.Census.Member(w.id)
		inherited := e.Has(census.Released) && !e.Has(census.Forgotten)
		switch {
		case r.released() || latest.Epoch > r.Epoch || inherited:
		case w.age() < s.replicator.StaleAfter() && w.heard.Load() && !latest.restoring:
		default:
			n += r.Work + r.Finished
			for _, c := range s.companions {
				n += c.Held(w.id)
			}
		}
	}
	if n > 0 {
		s.cfg.Logger.Warn("this disk may have the only copies of another node's data, so keep it until that node is back or taken over", "copies", n)
	}
	return n
}

// waitsFor returns the members for which the fenced node waits, or nil.
func (s *Service) waitsFor() []string {
	if members := s.fence.waitsFor.Load(); members != nil && s.Fenced() {
		return *members
	}
	return nil
}

// Diagnose adds the faults and notices of the copies to GET /fleet/health.
func (s *Service) Diagnose(f *fleetwire.Findings) {
	self, status := s.cfg.Self.ID, s.replicator.Status()
	silent := s.waitsFor()
	switch {
	case silent == nil:
	case s.fence.awaitsList.Load():
		f.Noticef("Node %s holds back its copied jobs until it has learned from %s which of them were taken over.", self, silent[0])
	default:
		var commands []string
		for _, id := range silent {
			verb := "forget"
			if p := s.table.placeOf(id); p.Holder.ID == self && s.mayHaveCopies(id) {
				verb = "takeover"
			}
			commands = append(commands, "`aquifer cluster "+verb+" "+display.ShellWord(id)+"`")
		}
		f.Faultf("Node %s holds back its copied jobs, because it cannot reach %s, which may have taken them over. "+
			"New jobs still run. Start those nodes, or repair the network. If they are gone for good, run %s at %s.",
			self, strings.Join(silent, " and "), strings.Join(commands, " and "), self)
	}
	if status.State == "full" {
		f.Faultf("Node %s is short of disk space, so the new jobs of %s get no copy. Free some space there, or raise "+
			"AQUIFER_DB_MAX_BYTES.", s.choice().Holder, self)
	}
	if status.UnreadableCopies > 0 {
		f.Faultf("Node %s cannot read %d of its copies at %s. Its log has the errors.", self, status.UnreadableCopies, s.choice().Holder)
	}
	if !s.store.isOpen() {
		f.Noticef("Node %s cannot keep copies of other nodes, because its disk is full or damaged.", self)
	}
	for _, w := range s.store.all() {
		r := w.record.Load()
		if r.Partial && r.Token != "" {
			f.Noticef("Some finished jobs of %s have no copy, because its holder %s is short of disk space.", w.id, self)
		}
		if r.Phase == taken && r.Work > 0 {
			f.Faultf("Node %s has %d jobs of %s for an address on that node's own machine. Start %[3]s again, or run "+
				"`aquifer cluster takeover --all %[4]s` to run them at %[1]s.", self, r.Work, w.id, display.ShellWord(w.id))
		}
	}
}

func (s *Service) registerMetrics(registerer prometheus.Registerer) {
	gauge := func(name, help string, value func() float64) {
		promauto.With(registerer).NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	gauge("aquifer_replication_held_copies", "Copies of other nodes' jobs that this node holds.", func() (n float64) {
		for _, w := range s.store.all() {
			r := w.record.Load()
			n += float64(r.Work + r.Finished)
		}
		return n
	})
	gauge("aquifer_replication_held_bytes", "Disk space of the copies of other nodes' jobs.",
		func() float64 { return float64(s.DiskBytes()) })
	gauge("aquifer_replication_fenced", "1 while the node holds back its copied jobs, because others may have taken them over.",
		func() float64 {
			if s.waitsFor() != nil {
				return 1
			}
			return 0
		})
}
