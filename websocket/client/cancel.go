package client

import (
	"strings"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// cancellations is the part of an outbox that holds the jobs to cancel, until they end.
type cancellations struct {
	shown  map[string]bool // the live jobs of this connection
	unsent map[string]bool // has each job to cancel, with false once this connection has carried the request
}

func (o *outbox) cancel(jobID string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unsent[jobID] = true
	o.wakeWriter()
}

// forgetShown prepares for a new connection.
func (o *outbox) forgetShown() {
	o.mu.Lock()
	defer o.mu.Unlock()
	clear(o.shown)
	for id := range o.unsent {
		o.unsent[id] = true
	}
}

// trackJobs notes the start or the end of a live job, if a message has one.
func (o *outbox) trackJobs(e *protocol.Envelope) {
	id, ended := strings.CutPrefix(e.MessageID, protocol.PrefixJob)
	if e.Type == protocol.TypeJob {
		id, ended = e.JobID, e.JobUpdate != nil && e.Gone
	} else if !ended {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case ended:
		delete(o.shown, id)
		delete(o.unsent, id)
	case !o.shown[id]:
		o.shown[id] = true
		o.wakeWriter()
	}
}

// nextCancellation returns a request that is due, and counts it as sent. It requires o.mu.
func (o *outbox) nextCancellation() ([]byte, bool) {
	for id, unsent := range o.unsent {
		if unsent && o.shown[id] {
			o.unsent[id] = false
			return (&protocol.Envelope{Type: protocol.TypeCancel, JobID: id}).AppendJSON(nil), true
		}
	}
	return nil, false
}
