package batches

import (
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const msPerSecond = 1000

// status returns the status of a batch.
func (o *object) status() string {
	switch {
	case len(o.Invalid) > 0:
		return batchwire.Failed
	case !o.ended() && o.CancellingAt != 0:
		return batchwire.Cancelling
	case !o.ended():
		return batchwire.InProgress
	case o.CancellingAt != 0, o.record.State.Cancelled():
		return batchwire.Cancelled
	case o.Overdue, o.Completed+o.Failed < o.Lines:
		return batchwire.Expired
	}
	return batchwire.Completed
}

// batch returns a batch as the API shows it.
func (o *object) batch() batchwire.Batch {
	b := batchwire.Batch{
		ID: o.ID, Object: "batch", Endpoint: o.Endpoint, Model: o.Model, InputFileID: o.InputFileID, CompletionWindow: o.WindowText,
		Status: o.status(), CreatedAt: o.CreatedAt / msPerSecond, ExpiresAt: o.Deadline / msPerSecond, Metadata: o.Metadata,
		RequestCounts: batchwire.Counts{Total: o.Lines, Completed: o.Completed, Failed: o.Failed},
		Usage: batchwire.Usage{
			InputTokens: o.InputTokens, OutputTokens: o.OutputTokens, TotalTokens: o.InputTokens + o.OutputTokens,
			InputDetails: batchwire.InputDetails{CachedTokens: o.CachedTokens}, OutputDetails: batchwire.OutputDetails{ReasoningTokens: o.ReasoningTokens},
		},
		Aquifer: batchwire.Details{
			Route: o.Owner.Route, UserID: o.Owner.User, Limit: o.Limit, RPS: o.RPS, Waiting: o.Waiting,
			FailedResponses: o.FailedResponses, LastError: o.LastError, SameErrors: o.SameErrors,
		},
	}
	if o.Limit != "" {
		b.Aquifer.DrainMS = o.DrainMS
	}
	endedAt := new(o.record.State.EndedAt / msPerSecond)
	b.InProgressAt = new(b.CreatedAt)
	if o.CancellingAt != 0 {
		b.CancellingAt = new(o.CancellingAt / msPerSecond)
	}
	switch b.Status {
	case batchwire.Failed:
		b.InProgressAt, b.FailedAt, b.Errors = nil, endedAt, &batchwire.Errors{Object: "list", Data: o.Invalid}
	case batchwire.Cancelled:
		b.CancelledAt = endedAt
	case batchwire.Expired:
		b.ExpiredAt = endedAt
	case batchwire.Completed:
		b.FinalizingAt, b.CompletedAt = endedAt, endedAt
	}
	for _, f := range o.files() {
		if strings.HasSuffix(f.ID, outputSuffix) {
			b.OutputFileID = new(f.ID)
		} else {
			b.ErrorFileID = new(f.ID)
		}
	}
	return b
}

// files returns an input file as the API shows it, or else the result files of a batch.
func (o *object) files() (files []batchwire.File) {
	f := batchwire.File{Object: "file", Status: "processed", ExpiresAt: o.expiresAt().Unix()}
	f.Aquifer = batchwire.FileDetails{Route: o.Owner.Route, UserID: o.Owner.User}
	if !IsBatchID(o.ID) {
		f.ID, f.Bytes, f.CreatedAt, f.Filename, f.Purpose = o.ID, o.Content.Bytes, o.CreatedAt/msPerSecond, o.Filename, batchwire.PurposeInput
		return []batchwire.File{f}
	}
	f.CreatedAt, f.Purpose = o.record.State.EndedAt/msPerSecond, batchwire.PurposeOutput
	if o.ended() && o.Completed > 0 {
		f.ID, f.Bytes, f.Filename = o.resultFileID(outputSuffix), o.OutputBytes, o.ID+"_output.jsonl"
		files = append(files, f)
	}
	if o.ended() && o.Failed > 0 {
		f.ID, f.Bytes, f.Filename = o.resultFileID(errorsSuffix), o.ErrorBytes, o.ID+"_error.jsonl"
		files = append(files, f)
	}
	return files
}
