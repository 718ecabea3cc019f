package keymask_test

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/keymask"
)

const key = "sk-sk-a/b+c=="

func masked(key string, body io.Reader) *http.Response {
	c, resp := dispatch.Call{Observe: func(*http.Response) {}}, &http.Response{Header: http.Header{}, Body: io.NopCloser(body)}
	keymask.New(key).Protect(&c)
	c.Observe(resp)
	return resp
}

func TestKeyIsMaskedWhereverTheBodyIsSplit(t *testing.T) {
	text, want := "sk-", "sk-"
	for _, spelling := range []string{key, key, url.QueryEscape(key), `sk-sk-a\/b+c==`} {
		text, want = text+spelling, want+strings.Repeat("*", len(spelling))
	}
	text, want = text+" sk-sk", want+" sk-sk"
	for at := range len(text) {
		for _, wrap := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader, iotest.DataErrReader} {
			source := wrap(io.MultiReader(strings.NewReader(text[:at]), strings.NewReader(text[at:])))
			if err := iotest.TestReader(masked("Basic "+key, source).Body, []byte(want)); err != nil {
				t.Fatalf("split at %d: %v", at, err)
			}
			source = io.MultiReader(strings.NewReader(text[:at]), strings.NewReader(text[at:]))
			if got, err := io.ReadAll(masked(key, wrap(source)).Body); err != nil || string(got) != want {
				t.Fatalf("split at %d: got %q, %v", at, got, err)
			}
		}
	}
}

func TestEventIsNotHeldBack(t *testing.T) {
	const event = "data: sk-\n\n"
	body := masked(key, io.MultiReader(strings.NewReader(event), iotest.ErrReader(errors.New("read too far")))).Body
	if n, err := body.Read(make([]byte, 100)); n != len(event) || err != nil {
		t.Errorf("got %d bytes and %v", n, err)
	}
}

func TestBodyThatBreaksOffShowsNoPartOfTheKey(t *testing.T) {
	got, err := io.ReadAll(masked(key, io.MultiReader(strings.NewReader("bad "+key[:9]), iotest.ErrReader(io.ErrUnexpectedEOF))).Body)
	if string(got) != "bad " || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %q and %v", got, err)
	}
}

func TestPlaceholderIsNotMasked(t *testing.T) {
	if got, _ := io.ReadAll(masked("EMPTY", strings.NewReader("the list is EMPTY")).Body); string(got) != "the list is EMPTY" {
		t.Errorf("got %q", got)
	}
}
