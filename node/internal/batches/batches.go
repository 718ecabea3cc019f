package batches

import (
	"cmp"
	"context"
	"encoding/hex"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Spec describes a new batch.
type Spec struct {
	Owner       Owner
	InputFileID string
	// Endpoint is the url of every line. Path is the escaped path under /via/ that it stands for, and Query is its query string.
	Endpoint, Path, Query string
	// Headers are the end-to-end headers of every line, as routing.NewRequest returns them.
	Headers []job.Header
	// Window is how long the lines may take. WindowText is the same as the client wrote it.
	Window     time.Duration
	WindowText string
	Keep       time.Duration // how long the results are kept; 0 means Retention
	Metadata   map[string]string
	// IdempotencyKey, unless empty, makes a repeat by the same owner return the first batch.
	IdempotencyKey string
}

// id returns the ID of the batch.
func (spec *Spec) id() string {
	if spec.IdempotencyKey == "" {
		return randomID(batchPrefix)
	}
	o := spec.Owner
	return batchPrefix + hex.EncodeToString(hashParts(o.Route, o.User, o.Credentials, spec.InputFileID, spec.IdempotencyKey))
}

// Create checks the whole input file and starts a batch on this node. An invalid file gives a batch with the status failed.
func (s *Service) Create(ctx context.Context, spec Spec) (batchwire.Batch, error) {
	if err := s.Records.check(); err != nil {
		return batchwire.Batch{}, err
	}
	id := spec.id()
	if spec.IdempotencyKey != "" {
		if first, _, err := s.find(ctx, spec.Owner, id, ""); err == nil {
			return first.batch(), nil
		}
	}
	h, err := s.newBatch(ctx, id, &spec)
	if err != nil {
		return batchwire.Batch{}, err
	}
	s.refreshUsage(ctx, true)
	defer s.usage.Open(id, h.Owner.User)()
	if err := s.usage.Grow(s.Space(), id, h.Owner.User, h.requestBytes(h.Lines)); err != nil {
		return batchwire.Batch{}, err
	}
	if len(h.Invalid) > 0 {
		h.dropCredentials()
	}
	record := h.record()
	if len(h.Invalid) > 0 {
		err = s.Records.put(ctx, finished(record, time.Now().Add(Retention)))
	} else if err = s.Records.park(ctx, record, time.UnixMilli(h.Deadline).Add(Retention)); err == nil {
		s.Joined(record)
	}
	if err != nil {
		return batchwire.Batch{}, s.storeFault(err)
	}
	return s.Batch(ctx, spec.Owner, id)
}

// newBatch returns the header of a batch, with the result of checking its input.
func (s *Service) newBatch(ctx context.Context, id string, spec *Spec) (*header, error) {
	route, _, err := s.Routes.Routes().Resolve(spec.Path, spec.Query)
	if err != nil {
		return nil, err
	}
	input, err := s.findFile(ctx, spec.Owner, spec.InputFileID)
	if err != nil {
		return nil, err
	}
	if input.Purpose != batchwire.PurposeInput {
		return nil, fault.New(fault.Invalid, "input_file_id must be a file with the purpose %s, got one with %s", batchwire.PurposeInput, input.Purpose)
	}
	now := time.Now()
	h := &header{
		ID: id, Owner: spec.Owner, CreatedAt: now.UnixMilli(), Content: input.of.Content, ContentUntil: input.of.ContentUntil,
		Keep: cmp.Or(spec.Keep, Retention), InputFileID: spec.InputFileID, Endpoint: spec.Endpoint, Path: spec.Path, Query: spec.Query,
		Headers: spec.Headers, WindowText: spec.WindowText, Deadline: min(now.Add(spec.Window).UnixMilli(), input.of.ContentUntil),
		Metadata: spec.Metadata,
	}
	memory := bodymem.Account{Budget: s.Memory}
	defer memory.Close()
	lines := memory.Lines(s.readBlob(ctx, h.Content), s.MemoryBytes/2) // a line that took all of the budget would get 429 on every try
	if err := h.checkInput(lines, bodyLimitOf(route.MaxBodyBytes, s.MemoryBytes)); err != nil {
		return nil, err
	}
	return h, cmp.Or(ctx.Err(), s.Admit(0)) // a client that has given up would create the batch again
}

func (s *Service) findBatch(ctx context.Context, owner Owner, id, cancelBatch string) (*object, map[string]bool, error) {
	if !IsBatchID(id) {
		return nil, nil, notFound(id)
	}
	return s.find(ctx, owner, id, cancelBatch)
}

// Batch returns a batch. Its progress is at most saveInterval old.
func (s *Service) Batch(ctx context.Context, owner Owner, id string) (batchwire.Batch, error) {
	o, _, err := s.findBatch(ctx, owner, id, "")
	if err != nil {
		return batchwire.Batch{}, err
	}
	return o.batch(), nil
}

// Cancel stops a batch. Lines in flight finish, and the batch is cancelling until then. A batch that has ended in another way
// gives a Conflict.
func (s *Service) Cancel(ctx context.Context, owner Owner, id string) (batchwire.Batch, error) {
	o, _, err := s.findBatch(ctx, owner, id, "")
	if err == nil && o.status() == batchwire.InProgress {
		o, _, err = s.findBatch(ctx, owner, id, id)
	}
	if err != nil {
		return batchwire.Batch{}, err
	}
	switch b := o.batch(); b.Status {
	case batchwire.Cancelling, batchwire.Cancelled:
		return b, nil
	case batchwire.InProgress:
		return batchwire.Batch{}, &fault.Error{Kind: fault.Unavailable, Detail: "the batch is moving to another node", RetryAfter: time.Second}
	default:
		return batchwire.Batch{}, fault.New(fault.Conflict, "only a running batch can be cancelled; %s is %s", id, b.Status)
	}
}

// WriteResults writes one batchwire.Result for each line, in input order. For a running batch, it omits the unfinished lines.
func (s *Service) WriteResults(ctx context.Context, w io.Writer, owner Owner, id string) error {
	o, deleted, err := s.findBatch(ctx, owner, id, "")
	if err != nil {
		return err
	}
	successes, failures := !deleted[o.resultFileID(outputSuffix)], !deleted[o.resultFileID(errorsSuffix)]
	return s.writeResults(ctx, w, o, selection{successes: successes, failures: failures, skipMissing: !successes || !failures})
}

// Delete removes a batch that has ended, with its results. A running batch gives a Conflict.
func (s *Service) Delete(ctx context.Context, owner Owner, id string) error {
	o, _, err := s.findBatch(ctx, owner, id, "")
	if err != nil {
		return err
	}
	if !o.ended() {
		return fault.New(fault.Conflict, "only a batch that has ended can be deleted; %s is %s", id, o.status())
	}
	return s.markDeleted(ctx, o, id)
}
