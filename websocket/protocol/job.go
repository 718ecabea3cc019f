package protocol

import (
	"encoding/json/jsontext"
	"strconv"
)

// JobUpdate holds the fields of a message of TypeJob. A message has the key, the progress, a text or Gone.
type JobUpdate struct {
	// IdempotentKey is in a socket's first message about a job.
	IdempotentKey string `json:"idempotent_key,omitempty"`
	// Progress is that of the group for which the job waits.
	Progress *Progress `json:"progress,omitempty"`
	// Attempt counts from 1, and is 0 in a message without a text.
	Attempt        int `json:"attempt,omitempty"`
	ResponseStatus int `json:"response_status,omitempty"`
	// Text is a part of the response's body, and Offset its position in bytes. The offset 0 replaces all earlier text.
	Offset int64  `json:"offset,omitempty"`
	Text   string `json:"text,omitempty"`
	// Gone means that the session gets no event with the job's outcome: the job was deleted, or its delivery given up.
	Gone bool `json:"gone,omitempty"`
}

// Progress counts the members of a group. Finished includes Failed.
type Progress struct {
	Total    int `json:"total"`
	Finished int `json:"finished"`
	Failed   int `json:"failed"`
}

// appendTo writes the zeros of a progress and of a text too.
func (u *JobUpdate) appendTo(o object) object {
	o = o.text("idempotent_key", u.IdempotentKey)
	if p := u.Progress; p != nil {
		o = append(o.name("progress"), '{')
		o = o.count("total", int64(p.Total)).count("finished", int64(p.Finished)).count("failed", int64(p.Failed))
		o = append(o[:len(o)-1], '}', ',')
	}
	if u.Attempt != 0 {
		o = o.count("attempt", int64(u.Attempt)).count("response_status", int64(u.ResponseStatus))
		o, _ = jsontext.AppendQuote(o.count("offset", u.Offset).name("text"), u.Text) // invalid UTF-8 is replaced
		o = append(o, ',')
	}
	if u.Gone {
		o = append(o.name("gone"), "true,"...)
	}
	return o
}

func (o object) count(name string, value int64) object {
	return append(strconv.AppendInt(o.name(name), value, 10), ',')
}
