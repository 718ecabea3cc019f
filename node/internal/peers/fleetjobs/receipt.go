package fleetjobs

import (
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Receipt is the response to an accepted or duplicate submission.
type Receipt struct {
	JobID           string     `json:"job_id"`
	Status          job.Status `json:"status"`
	Duplicate       bool       `json:"duplicate,omitempty"`
	PayloadMismatch bool       `json:"payload_mismatch,omitempty"`
	JobGone         bool       `json:"job_gone,omitempty"`
	ResultKey       string     `json:"result_key,omitempty"`
	RedriveOf       string     `json:"redrive_of,omitempty"`
	// Result is set for a duplicate /proxy request whose job has finished.
	Result   *ResultView `json:"result,omitempty"`
	Warnings []string    `json:"warnings,omitempty"`
}

const cancelledKeyWarning = "the job with this idempotent_key was cancelled and will not run; " +
	"redrive it or use a new key"

const cancelledGroupWarning = "the job was cancelled at once, because its group was cancelled within the last hour"

const jobGoneWarning = "the job with this idempotent_key has run, and the node has deleted it and its result for room"

// ReceiptOf returns the JSON form of a receipt.
func ReceiptOf(got intake.Receipt) Receipt {
	var warnings []string
	switch {
	case got.JobGone:
		warnings = []string{jobGoneWarning}
	case got.Cancelled && got.Duplicate:
		warnings = []string{cancelledKeyWarning}
	case got.Cancelled:
		warnings = []string{cancelledGroupWarning}
	}
	v := Receipt{
		JobID: got.ID.String(), Status: got.Status, Duplicate: got.Duplicate, PayloadMismatch: got.PayloadMismatch,
		ResultKey: got.ResultKey, JobGone: got.JobGone, Warnings: warnings,
	}
	if !got.RedriveOf.IsZero() {
		v.RedriveOf = got.RedriveOf.String()
	}
	return v
}
