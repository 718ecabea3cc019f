package client

import "encoding/json/v2"

// recordGone notes a duplicate whose job the node has deleted. Map yields it with what the submission says of it.
func (m *mapper) recordGone(sent unsentJob, r Receipt) {
	var s struct {
		UserID        string `json:"user_id"`
		IdempotentKey string `json:"idempotent_key"`
	}
	_ = json.Unmarshal(sent.text, &s) // Map has encoded it
	if m.gone == nil {
		m.gone = make(map[string]Job)
	}
	m.gone[r.JobID] = Job{
		JobID: r.JobID, Status: r.Status, UserID: s.UserID, IdempotentKey: s.IdempotentKey, JobGone: true,
	}
}

// addGone adds the deleted jobs among asked to a page.
func (m *mapper) addGone(page *waitPage, asked []string) {
	for _, id := range asked {
		j, gone := m.gone[id]
		if !gone {
			continue
		}
		if page.jobs == nil {
			page.jobs = make(map[string]Job)
		}
		page.jobs[id] = j
		delete(m.gone, id)
	}
}
