package jobs_test

import (
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// watch follows a job to its end with the client, and returns the last event.
func watch(s *fixture.Stage, id string) fixture.SSEEvent {
	s.T.Helper()
	var last client.Event
	for e, err := range s.Node.Client().Watch(s.T.Context(), id, "") {
		if err != nil {
			s.T.Fatalf("watch: %v", err)
		}
		last = e
	}
	return fixture.SSEEvent{ID: last.ID, Name: last.Name, Data: string(last.Data)}
}

// firstPosition returns the first queue position that a queued job's stream reports.
func firstPosition(s *fixture.Stage, id string) string {
	s.T.Helper()
	st := s.Open(id)
	defer st.Close()
	for {
		e, ok := st.Next()
		if !ok {
			s.T.Fatal("the stream ended without a position event")
		}
		if e.Name == "position" {
			return e.Data
		}
	}
}
