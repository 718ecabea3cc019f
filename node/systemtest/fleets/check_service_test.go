package fleets

import (
	"net/http"
	"slices"
	"strings"
)

// Limits in seconds.
const (
	promptLimit  = 2  // for a response
	noticeLimit  = 3  // for peers to work around a sick node
	restoreLimit = 15 // for a node on an empty disk to join its cluster, and restore its jobs
)

// feltKinds are the requests whose first tries are counted.
var feltKinds = []eventKind{submit, ordered, lookup, cancelJob, proxyGet, proxyPost, pageGet, pagePost, commandAck, appendMessage}

func (e event) slow() bool { return e.end-e.at > promptLimit }

// bad reports whether a request failed or was slow. A cancellation may come too late, and /proxy may fail within a stream.
func (e event) bad() bool {
	tooLate := e.kind == cancelJob && e.status == http.StatusConflict
	return !e.ok() && !tooLate || e.slow() || strings.Contains(e.text, "event: failed")
}

// checkRecovery checks that service is flawless once the calm has passed.
func (c *checker) checkRecovery() {
	for _, e := range ofKind(c.history, feltKinds...) {
		if e.retry || !e.bad() || e.at <= c.healed+calm {
			continue
		}
		about := aboutService
		if oneOf(e.kind, commandAck, appendMessage) {
			about = aboutSessions
		}
		c.add(about, "no-recovery-"+string(e.kind), strings.Contains(e.text, "redirect_exhausted"), e)
	}
	for _, e := range ofKind(c.history, notReady) {
		c.add(aboutService, "never-ready", false, e.node)
	}
}

// checkHealthyNodes checks the times at which the only recent fault is that of one node: its peers must soon serve every request promptly.
func (c *checker) checkHealthyNodes() {
	for _, e := range filter(ofKind(c.history, submit, resubmit, ordered, lookup, cancelJob, proxyGet, proxyPost, pageGet, pagePost), event.bad) {
		recent := c.faultsAt("", e.at-calm, e.end)
		if len(recent) != 1 || !slices.Contains(c.nodeFaults(), recent[0].kind) {
			continue
		}
		if e.status == 0 && c.faultsAt(e.node, 0, e.at).include(leave, destroy) && !c.keepsAPeer(regionOf(e.node)) {
			continue // no node of the region runs, so the load balancer has tried one that has left
		}
		if f := recent[0]; !f.touches(e.node) && e.at > f.at+noticeLimit {
			lost := e.status == http.StatusNotFound && c.mayBeLost(c.byKey[e.key][0])
			excused := lost || c.isUnknownKey(e, f) || c.waitsForSickNode(e, f) || c.isBeingWritten(e, f) ||
				c.asksForJobOf(e, f) || c.repeatsHeldJob(e, f) || c.awaitsHolder(e, f)
			c.add(aboutService, "healthy-node-"+string(e.kind), excused, e)
		}
	}
}

// asksForJobOf reports whether e reads or cancels a job that is on the node of a fault, before that node is back.
func (c *checker) asksForJobOf(e event, f *fault) bool {
	isThere := slices.ContainsFunc(c.byKey[e.key], func(o event) bool {
		return acceptedBy(o.id, f.place) || oneOf(o.kind, run, webhook) && f.touches(o.node) || c.hasOnlyItsCopy(o.id, f)
	})
	restoring := oneOf(f.kind, wipe, replace) && e.at < f.end+restoreLimit &&
		(strings.Contains(e.text, "only its copy") || strings.Contains(e.text, "is restoring job"))
	return oneOf(e.kind, lookup, cancelJob) && isThere && (e.at < f.end+noticeLimit || restoring)
}

// hasOnlyItsCopy reports whether a job's node has lost its disk, and had not restored the job when a fault began.
func (c *checker) hasOnlyItsCopy(id string, f *fault) bool {
	return c.copies == atHolder && slices.ContainsFunc(c.faultsAt("", f.at-restoreLimit, f.end), func(o *fault) bool {
		return slices.Contains(diskLosses, o.kind) && acceptedBy(id, o.place)
	})
}

// repeatsHeldJob reports whether e is the prompt 503 for the key of a job that a node with a new ID has yet to inherit.
func (c *checker) repeatsHeldJob(e event, f *fault) bool {
	isHeld := f.newID && e.at > f.at+f.lasts && e.at < f.end && faultList{f}.atNodesOf(c.byKey[e.key]) != nil
	return isHeld && !e.slow() && strings.Contains(e.text, "another node is accepting a job")
}

// awaitsHolder reports whether e is a cancellation that a silent holder has delayed, or has not confirmed. Its ward
// waits for it before it chooses another.
func (c *checker) awaitsHolder(e event, f *fault) bool {
	const patience = 10 + noticeLimit
	silent := slices.Contains(powerCuts, f.kind) || slices.Contains(partitions, f.kind)
	stalled := f.kind == stall && e.at < f.end // any write may be the first that blocks
	waits := stalled || (silent && e.at < f.at+patience)
	unconfirmed := e.ok() || strings.Contains(e.text, "not yet in its copy")
	return c.copies == atHolder && e.kind == cancelJob && waits && unconfirmed
}

// unknownKeyText is part of the error of a key lookup without a result.
const unknownKeyText = "may have a job with this idempotent_key"

// isUnknownKey reports whether e is the prompt 503 for an idempotency key that only a silent peer could rule out.
func (c *checker) isUnknownKey(e event, f *fault) bool {
	silent := (slices.Contains(powerCuts, f.kind) || slices.Contains(partitions, f.kind)) && e.at < f.end+noticeLimit
	needsLookup := oneOf(e.kind, submit, resubmit, ordered, proxyPost) && strings.Contains(e.text, unknownKeyText)
	return silent && needsLookup && !c.hasValkey() && e.status == http.StatusServiceUnavailable && !e.slow()
}

// isBeingWritten reports whether e repeats an idempotency key whose first write has met the stall of a disk, or that the sick node had
// claimed in Valkey for a direct attempt.
func (c *checker) isBeingWritten(e event, f *fault) bool {
	claimed := strings.Contains(e.text, "another node is accepting this key") && faultList{f}.atNodesOf(c.byKey[e.key]) != nil
	return (f.kind == stall || claimed) && e.retry && ofKind(c.byKey[e.key], e.kind)[0].at <= f.at+noticeLimit
}

// waitsForSickNode reports whether the order key of e had an unfinished job on the node of the fault. While that node is
// silent, a finished one also explains a prompt 503, because the node may have accepted the next.
func (c *checker) waitsForSickNode(e event, f *fault) bool {
	if e.kind != ordered {
		return false
	}
	mayHaveNext := e.at < f.end+noticeLimit && !e.slow() && strings.Contains(e.text, "node "+f.place+" may have earlier jobs")
	for n := range e.key.number() + 1 {
		events := c.byKey[newKey(e.key.region(), e.key.workload(), n)]
		there := slices.ContainsFunc(events, func(o event) bool { return acceptedBy(o.id, f.place) })
		// Peers cannot see a job finish on the sick node until it is back.
		finished := slices.ContainsFunc(ofKind(events, webhook), func(o event) bool {
			return o.end < f.at || max(o.end, f.end+noticeLimit) < e.at
		})
		// The job of e itself counts only if an earlier try may have left it there.
		if there && (!finished || mayHaveNext) && (n < e.key.number() || ofKind(events, ordered)[0].at <= f.at+noticeLimit) {
			return true
		}
	}
	return false
}

// felt counts the first tries of one kind of request.
type felt struct {
	Bad, All int
	Longest  float64 // with retries
}

func (f felt) plus(other felt) felt {
	return felt{f.Bad + other.Bad, f.All + other.All, max(f.Longest, other.Longest)}
}

// measureFelt counts the requests at nodes without a fault, in the region of the first fault, from then until 30 s after the last.
func (c *checker) measureFelt() {
	if len(c.faults) == 0 {
		return
	}
	c.Felt = make(map[eventKind]felt)
	first, stops := c.faults[0], ofKind(c.history, stopped)
	for _, e := range ofKind(c.history, feltKinds...) {
		sick := slices.ContainsFunc(c.faults, func(f *fault) bool { return oneOf(e.node, f.place, f.successor) })
		stopping := slices.ContainsFunc(stops, func(s event) bool { return s.node == e.node && e.end > s.at && e.at < s.end+noticeLimit })
		if e.retry || sick || stopping || !first.touches(regionOf(e.node)) || e.at < first.at || e.at > c.healed+30 {
			continue
		}
		one := felt{All: 1, Longest: e.end - e.at}
		if e.bad() {
			one.Bad = 1
		}
		for _, again := range c.byKey[e.key] {
			if again.retry && again.kind == e.kind {
				one.Longest = again.end - e.at
			}
		}
		c.Felt[e.kind] = c.Felt[e.kind].plus(one)
	}
}
