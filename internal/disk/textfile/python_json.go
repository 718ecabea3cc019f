package textfile

import (
	"bufio"
	"bytes"
	"io"

	"golang.org/x/text/transform"
)

// FromPython replaces the numbers that Python's json module writes and JSON lacks. NaN, which pandas uses for a missing value,
// becomes null. An infinity becomes a string.
func FromPython(text io.Reader) *bufio.Reader {
	return bufio.NewReader(transform.NewReader(text, new(pythonNumbers)))
}

var nonFinite = [...]struct{ python, json string }{{"NaN", "null"}, {"Infinity", `"Infinity"`}, {"-Infinity", `"-Infinity"`}}

// pythonNumbers is a transform.Transformer that replaces nonFinite outside strings.
type pythonNumbers struct{ inString, escaped bool }

func (p *pythonNumbers) Reset() { *p = pythonNumbers{} }

func (p *pythonNumbers) Transform(dst, src []byte, atEOF bool) (written, read int, _ error) {
	const longest = len(`"-Infinity"`)
	for read < len(src) {
		switch {
		case len(dst)-written < longest:
			return written, read, transform.ErrShortDst
		case len(src)-read < longest && !atEOF:
			return written, read, transform.ErrShortSrc
		}
		w, r := p.step(dst[written:], src[read:])
		written, read = written+w, read+r
	}
	return written, read, nil
}

// step replaces a number or copies one byte.
func (p *pythonNumbers) step(dst, src []byte) (written, read int) {
	switch c := src[0]; {
	case c == '\n': // a broken string must not affect the next line
		p.Reset()
	case p.escaped:
		p.escaped = false
	case c == '"':
		p.inString = !p.inString
	case p.inString:
		p.escaped = c == '\\'
	default:
		for _, n := range nonFinite {
			if bytes.HasPrefix(src, []byte(n.python)) {
				return copy(dst, n.json), len(n.python)
			}
		}
	}
	dst[0] = src[0]
	return 1, 1
}
