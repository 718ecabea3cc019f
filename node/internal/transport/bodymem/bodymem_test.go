package bodymem

import (
	"errors"
	"io"
	"strings"
	"testing"
)

var errFull = errors.New("the budget is used up")

// budget holds the bytes that are free.
type budget int64

func (b *budget) Release(n int64) { *b += budget(n) }

func (b *budget) Reserve(n int64) error {
	if budget(n) > *b {
		return errFull
	}
	*b -= budget(n)
	return nil
}

func TestReadersChargeWhatTheirCallerHolds(t *testing.T) {
	const size = 1 << 20
	long, short := strings.Repeat("x", 2*size), strings.Repeat(strings.Repeat("x", size/2)+"\n", 8)
	window := func(limit int64) func(*Account, io.Reader) io.Reader {
		return func(a *Account, src io.Reader) io.Reader { return a.Reader(src, limit) }
	}
	lines := func(limit int64) func(*Account, io.Reader) io.Reader {
		return func(a *Account, src io.Reader) io.Reader { return a.Lines(src, limit) }
	}
	for _, tt := range []struct {
		name, text string
		wrap       func(*Account, io.Reader) io.Reader
		want       error
	}{
		{"a window that fits", long, window(size), nil},
		{"a large window that stays nearly empty", "text", window(8 * size), nil},
		{"a large window that fills", long, window(8 * size), errFull},
		{"many lines that fit", short, lines(8 * size), nil},
		{"a long line", short + long, lines(8 * size), errFull},
		{"lines above the limit", long + "\n" + long, lines(size / 2), nil},
	} {
		free := budget(size)
		a := Account{Budget: &free}
		_, err := io.Copy(io.Discard, tt.wrap(&a, strings.NewReader(tt.text)))
		if a.Close(); !errors.Is(err, tt.want) || free != size {
			t.Errorf("%s: got %v, and %d bytes are free", tt.name, err, free)
		}
	}
}
