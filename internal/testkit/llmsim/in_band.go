package llmsim

import (
	"encoding/json"
	"fmt"
	"net/http"
)

// An InBandFormat can report a rejection inside a stream whose status is 200.
type InBandFormat interface {
	Format
	// RejectionEvents returns a stream that opens as usual and then reports the error of a response body, with an element for each write.
	RejectionEvents(c *Call, body string) []string
}

// reject sends a rejection, whose headers are set.
func (s *Server) reject(w http.ResponseWriter, c *Call, r *Rejection) {
	if !s.InBand || !c.Stream {
		send(w, c, r.status(), r.Body)
		return
	}
	for name := range r.Header { // such as Retry-After, which a 200 does not have
		c.Header.Del(name)
	}
	c.Header.Set("Content-Type", "text/event-stream")
	send(w, c, http.StatusOK, s.Format.(InBandFormat).RejectionEvents(c, r.Body)...)
}

// RejectionEvents implements InBandFormat.
func (OpenAI) RejectionEvents(c *Call, body string) []string {
	role := openAIObject(c, "chat.completion.chunk", `{"index":0,"delta":{"role":"assistant","content":""},"finish_reason":null}`, "null")
	return []string{"data: " + role + "\n\n", "data: " + body + "\n\n"}
}

// RejectionEvents implements InBandFormat.
func (OpenAIResponses) RejectionEvents(c *Call, body string) []string {
	var response struct{ Error json.RawMessage }
	_ = json.Unmarshal([]byte(body), &response) // a LimitStyle writes valid JSON
	event := func(sequence int, name, fields string) string {
		return fmt.Sprintf("event: %s\ndata: {\"type\":%[1]q,\"sequence_number\":%d,%s}\n\n", name, sequence, fields)
	}
	opened := `"response":` + responseObject(c, "in_progress", "", "null")
	failed := fmt.Sprintf(`"response":{"id":"resp_%s","object":"response","status":"failed","error":%s,"output":[]}`, c.ID, response.Error)
	return []string{
		event(0, "response.created", opened) + event(1, "response.in_progress", opened),
		event(2, "error", `"error":`+string(response.Error)) + event(3, "response.failed", failed),
	}
}

// RejectionEvents implements InBandFormat.
func (Anthropic) RejectionEvents(c *Call, body string) []string {
	opening := anthropicEvent("message_start", `,"message":`+anthropicMessage(c, `"content":[]`, 1)) + anthropicEvent("ping", "")
	return []string{opening, "event: error\ndata: " + body + "\n\n"}
}
