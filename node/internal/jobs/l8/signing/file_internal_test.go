package signing

import (
	"bytes"
	"io"
	"slices"
	"testing"
)

func TestBodyInAFileHasTheSameSignatures(t *testing.T) {
	body := bytes.Repeat([]byte("<r>1</r>"), 50_000)
	secrets := [][]byte{[]byte("first"), []byte("second")}
	want, _ := standardHeaders(secrets, Delivery{ID: "id", Body: body}, "1")
	file := io.NewSectionReader(bytes.NewReader(body), 0, int64(len(body)))
	if got, err := standardHeaders(secrets, Delivery{ID: "id", File: file}, "1"); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
