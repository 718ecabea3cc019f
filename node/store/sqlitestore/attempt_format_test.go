package sqlitestore

import (
	"reflect"
	"testing"

	"github.com/fxamacker/cbor/v2"
)

func TestOpenAttemptKeepsItsReleasedKeys(t *testing.T) {
	a := attempt{Number: 1, StartedAt: 2, Direct: true, Unqueued: true, Run: 3}
	data, err := cbor.Marshal(a)
	if err != nil {
		t.Fatal(err)
	}
	var got map[int]any
	if err := cbor.Unmarshal(data, &got); err != nil {
		t.Fatal(err)
	}
	if want := (map[int]any{1: uint64(1), 2: uint64(2), 3: uint64(3), 4: true, 5: true}); !reflect.DeepEqual(got, want) {
		t.Errorf("the attempt is stored as %v, want %v", got, want)
	}
}
