package batches

import (
	"encoding/json/jsontext"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

func TestStreamedCheckAgreesWithTheCheckOfAWholeText(t *testing.T) {
	pieces := rapid.SampledFrom([]string{
		`"`, `\`, `\"`, `\\`, `\u00e9`, `\ud83d`, `\ude00`, "é", "\xc3", "\xa9", "\n", "abcdefghijkl", `","`, `",123456789x,"`, `"] ["`,
	})
	rapid.Check(t, func(t *rapid.T) {
		end := rapid.SampledFrom([]string{`"]`, "\"]\n", `"]x`, `"] [`, `"`, ""}).Draw(t, "end")
		text := `["` + strings.Join(rapid.SliceOfN(pieces, 0, 4).Draw(t, "pieces"), "") + end
		got, err := isJSON(iotest.OneByteReader(strings.NewReader(text)))
		if want := jsontext.Value(text).IsValid(); got != want || err != nil {
			t.Fatalf("isJSON(%q) = %t, %v; want %t", text, got, err, want)
		}
	})
}

func TestStreamedCheckReportsAFailedRead(t *testing.T) {
	lost := errors.New("a part is lost")
	if _, err := isJSON(io.MultiReader(strings.NewReader(`["a`), iotest.ErrReader(lost))); !errors.Is(err, lost) {
		t.Errorf("got %v, want %v", err, lost)
	}
}
