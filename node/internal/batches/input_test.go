package batches

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func inputLine(id string, padding int) string {
	const format = `{"custom_id":%q,"method":"POST","url":%q,"body":{"model":"m","user":%q}}` + "\n"
	return fmt.Sprintf(format, id, chatPath, strings.Repeat("x", padding))
}

func TestInvalidInputFailsItsBatchAndNamesTheRow(t *testing.T) {
	const maxBody = 100
	first := inputLine("a", 0)
	for name, c := range map[string]struct{ input, want string }{
		"a byte order mark and blank lines": {"\uFEFF" + first + "\r\n" + inputLine("b", 0), "in_progress, 2 lines"},
		"no request":                        {"\n", "failed, 0 lines, empty_file at 0"},
		"two faults":                        {first + "\n{\n" + first, "failed, 0 lines, invalid_json_line at 3, duplicate_custom_id at 4"},
		"a large body":                      {inputLine("a", maxBody), "failed, 0 lines, request_too_large at 1"},
		"a line beyond the buffer":          {first + inputLine("b", 2*lineOverhead), "failed, 0 lines, request_too_large at 2"},
	} {
		o := object{Endpoint: chatPath}
		err := o.checkInput(strings.NewReader(c.input), bodyLimitOf(maxBody, 0))
		got := fmt.Sprintf("%s, %d lines", o.status(), o.Lines)
		for _, e := range o.Invalid {
			got += fmt.Sprintf(", %s at %d", e.Code, e.Line)
		}
		if err != nil || got != c.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}

func TestReadErrorIsNoFaultOfTheInput(t *testing.T) {
	var h header
	err := h.checkInput(io.MultiReader(strings.NewReader(`{"cus`), iotest.ErrReader(io.ErrClosedPipe)), bodyLimitOf(0, 0))
	if !errors.Is(err, io.ErrClosedPipe) || h.Invalid != nil {
		t.Errorf("error %v, faults %v; want only the reader's error", err, h.Invalid)
	}
}

func TestLineMustFitTheMemoryForBodies(t *testing.T) {
	for maxBody, want := range map[int64]string{0: "100 bytes, an eighth of", 500: "100 bytes, an eighth of", 50: "50 bytes, the route's max_body"} {
		h := header{Endpoint: chatPath}
		err := h.checkInput(strings.NewReader(inputLine("a", 200)), bodyLimitOf(maxBody, 100))
		if err != nil || len(h.Invalid) != 1 || !strings.Contains(h.Invalid[0].Message, want) {
			t.Errorf("max_body %d: got %v, %v; want %q", maxBody, h.Invalid, err, want)
		}
	}
}
