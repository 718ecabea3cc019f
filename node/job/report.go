package job

// Report is the JSON form of a finished job in a session's event and in the results of a group. It has no response
// headers, because a browser may get it.
type Report struct {
	Shown
	IdempotentKey  string `json:"idempotent_key"`
	JobID          string `json:"job_id"`
	Reason         string `json:"reason,omitzero"`
	ResponseStatus int    `json:"response_status,omitzero"`
	Status         Status `json:"status"`
}

// Report returns the report of a finished job, without its body.
func (s Snapshot) Report() Report {
	return Report{
		IdempotentKey: s.Job.Request.KeyName, JobID: s.Job.ID.String(), Reason: s.State.Reason,
		ResponseStatus: s.State.ResponseStatus(), Status: s.State.Phase(),
	}
}
