package fleetjobs

import (
	"context"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"math"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Document is the JSON form of a job or a receipt. The caller must close it.
type Document struct {
	JSON []byte
	// Body is a large result, of which JSON has the placeholder. It may be nil.
	Body *resultbody.Body

	truncated bool // JSON lacks a part of the result
	memory    bodymem.Account
}

// Close frees the result and its memory.
func (d *Document) Close() {
	d.memory.Close()
	d.Body.Close()
}

// Describe returns the Detail of a job that has a Snapshot. With onlyStart, it reads no large result.
func (s *Service) Describe(ctx context.Context, found Found, onlyStart bool) (*Document, error) {
	var wait *waiting
	if !found.isCopy {
		wait = s.waitingOf(ctx, found.Snapshot)
	}
	snap, shown := s.progressOf(ctx, found.Snapshot)
	v := s.detailOf(snap)
	v.Waiting, v.Progress = wait, shown
	if !snap.State.Phase().Ended() {
		encoded, err := jsonv1.Marshal(v)
		return &Document{JSON: encoded}, err
	}
	return s.WithResult(ctx, snap, onlyStart, func(result *ResultView) any {
		v.Result = result
		return v
	})
}

// WithResult encodes the value that view builds around the result of a finished job.
func (s *Service) WithResult(
	ctx context.Context, snap job.Snapshot, onlyStart bool, view func(*ResultView) any,
) (*Document, error) {
	limit := int64(math.MaxInt64)
	if onlyStart {
		limit = 0
	}
	snap, body, err := s.cfg.ResultBodies.Open(ctx, snap, limit)
	if err != nil {
		return nil, err
	}
	d := &Document{Body: body, memory: bodymem.Account{Budget: s.cfg.Memory}}
	result := s.resultOf(snap.State, body, &d.memory)
	d.truncated = result.BodyTruncated || result.DecodedTruncated
	if body == nil {
		d.JSON, err = jsonv1.Marshal(view(result))
	} else {
		d.JSON, err = json.Marshal(view(result))
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// whole returns the JSON with its Body in place.
func (d *Document) whole() (text []byte, err error) {
	if d.Body == nil {
		return d.JSON, nil
	}
	err = d.Body.Write(d.JSON, func(part []byte) error {
		text = append(text, part...)
		return nil
	})
	return text, err
}
