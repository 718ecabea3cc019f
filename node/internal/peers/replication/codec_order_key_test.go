package replication

import (
	"bytes"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestReleaseWithoutOrderKeysCannotDecodeAnOrderedCopy(t *testing.T) {
	encoded, err := cbor.Marshal(hideFromOlderNodes(&job.Job{Request: job.Request{OrderKey: "key"}}))
	if err != nil {
		t.Fatal(err)
	}
	if cbor.Unmarshal(bytes.TrimPrefix(encoded, []byte{arrayOfOne}), new(job.Job)) == nil {
		t.Error("that release would adopt the job and ignore its order key")
	}
}
