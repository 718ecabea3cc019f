package replication

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestJobsThatV0100HasWrappedInArraysAreDecoded(t *testing.T) {
	c, err := newCodec(nil)
	if err != nil {
		t.Fatal(err)
	}
	j := &job.Job{Request: job.Request{OrderKey: "key"}}
	for _, wrapped := range []any{[1]*job.Job{j}, [1][1]*job.Job{{j}}} {
		var got job.Job
		stored, err := c.marshal(j.ID, "job", wrapped)
		if err == nil {
			err = c.unmarshal(j.ID, "job", stored, &got)
		}
		if err != nil || got.Request.OrderKey != "key" {
			t.Errorf("%T: got %+v, %v", wrapped, got, err)
		}
	}
}
