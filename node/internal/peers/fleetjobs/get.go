package fleetjobs

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// OnlyStart is the query that asks for no more of a result than its job's state holds.
const OnlyStart = "result=start"

// Found is a job, or the response of the other node that has it.
type Found struct {
	Snapshot job.Snapshot
	Reply    *Reply // nil if Snapshot is set
	isCopy   bool   // Snapshot is from Valkey
}

// Get returns a job. relay must send GET /jobs/{id}. Unlike Find, Get falls back to the job's copy in Valkey.
func (s *Service) Get(ctx context.Context, id job.ID, relay Relay) (Found, error) {
	var found Found
	reply, err := s.findJob(ctx, id, relay, func() (_ *Reply, err error) {
		found, err = s.getInRegion(ctx, id, relay)
		return found.Reply, err
	})
	found.Reply = reply
	return found, err
}

func (s *Service) getInRegion(ctx context.Context, id job.ID, relay Relay) (Found, error) {
	snap, err := s.cfg.Jobs.Get(ctx, id)
	if err == nil {
		return Found{Snapshot: snap}, nil
	}
	// The members are asked before Valkey, which may be far away, unless one of them could keep the client waiting.
	membersFirst := s.cfg.Cluster != nil && s.cfg.Orphan != nil && is(err, fault.NotFound) && s.cfg.Cluster.AllRespond()
	var held *Reply
	if membersFirst {
		held = relay.HoldMembers()
	}
	complete := held != nil && (held.Sent || jsontext.Value(held.Body).IsValid(jsontext.AllowInvalidUTF8(true)))
	if complete && held.Status == http.StatusOK {
		return Found{Reply: held}, nil
	}
	if snap, ok := s.orphan(ctx, id); ok {
		return Found{Snapshot: snap, isCopy: true}, nil
	}
	switch {
	case complete:
		return Found{Reply: held}, nil // it names the member that has failed
	case membersFirst && held == nil:
		return Found{}, err
	}
	reply, err := s.orAtMembers(relay, err)
	return Found{Reply: reply}, err
}

// Head is what a node reads of a job that may be on another.
type Head struct {
	UserID string     `json:"user_id"`
	Status job.Status `json:"status"`
	Result struct {
		BodyTruncated    bool `json:"body_truncated"`
		DecodedTruncated bool `json:"decoded_truncated"`
	} `json:"result"` // only in a Reply
}

// Head looks for a job of any user wherever Get does. Its errors name no member, because a user's client may get them.
func (s *Service) Head(ctx context.Context, id job.ID) (Head, error) {
	head, _, err := s.fetch(ctx, id)
	return head, err
}

// fetch is Head, and also returns the job. A Reply has the start of its result.
func (s *Service) fetch(ctx context.Context, id job.ID) (Head, Found, error) {
	get := s.newPeerRequest(ctx, http.MethodGet, jobCall{id: id, path: jobPath(id, "?"+OnlyStart)})
	found, err := s.Get(ctx, id, get)
	switch {
	case err != nil:
		return Head{}, Found{}, err
	case found.Reply == nil:
		return Head{UserID: found.Snapshot.Job.Request.UserID, Status: found.Snapshot.State.Phase()}, found, nil
	}
	var got struct {
		Head
		errorBody
	}
	if json.Unmarshal(found.Reply.Body, &got) != nil {
		return Head{}, Found{}, cmp.Or(ctx.Err(), unreadable())
	}
	if found.Reply.Status != http.StatusOK {
		return Head{}, Found{}, cmp.Or(ctx.Err(), briefError(found.Reply.Status, found.Reply.Header, got.Error))
	}
	return got.Head, found, nil
}
