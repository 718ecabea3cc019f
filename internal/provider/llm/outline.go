package llm

import "bytes"

const (
	maxString  = 1 << 10 // enough for the message of an error
	maxOutline = 4 * maxEvent
)

// outline shortens JSON that arrives in pieces, so that an error is found after any amount of output. It cuts long strings, drops
// white space, and replaces the elements of each array but "choices" with one 0. Of a series of objects, such as Gemini's array of
// events, it keeps the first that mentions an error, or else the last.
type outline struct {
	depth   int  // the open objects
	skipped int  // the open arrays whose elements are dropped
	filled  bool // the outermost of those arrays has its 0

	inString bool
	escaped  bool // the string so far ends with a backslash that escapes the next byte
	length   int  // of the string so far

	textBytes int // of all strings, in which an image or a file counts as attachmentBytes
}

// whole reports whether the text so far ends outside any object.
func (o *outline) whole() bool { return o.depth == 0 }

// add appends the outline of the next piece to out. It writes no more than it has read, so p may be the former content of out.
func (o *outline) add(out *bytes.Buffer, p []byte) {
	for len(p) > 0 {
		switch {
		case o.inString:
			p = o.addString(out, p)
		case o.skipped > 0 && o.filled:
			p = o.skip(out, p)
		default:
			o.addByte(out, p[0])
			p = p[1:]
		}
	}
}

// addByte reads a byte outside a string.
func (o *outline) addByte(out *bytes.Buffer, c byte) {
	if c <= ' ' {
		return
	}
	if o.skipped > 0 && c != ']' {
		o.filled = true
		put(out, '0')
	}
	switch {
	case c == '"':
		o.inString, o.length = true, 0
	case c == '[' && (o.skipped > 0 || !bytes.HasSuffix(out.Bytes(), []byte(`"choices":`))):
		o.skipped++
	case c == ']' && o.skipped > 0:
		o.skipped--
	case o.skipped > 0:
	case c == '{':
		if o.depth == 0 && !mentions(out.Bytes(), errorString) {
			out.Reset()
		}
		o.depth++
	case c == '}':
		o.depth--
	}
	if !o.filled {
		put(out, c)
	}
}

// skip drops the elements of an array up to the next string or closing bracket, and returns the rest of p. It passes over the
// numbers of an embedding without a loop of its own.
func (o *outline) skip(out *bytes.Buffer, p []byte) []byte {
	between, rest, quoted := bytes.Cut(p, []byte(`"`))
	for at := 0; ; {
		elements, _, closed := bytes.Cut(between[at:], []byte("]"))
		o.skipped += bytes.Count(elements, []byte("["))
		if !closed {
			o.inString, o.length = quoted, 0
			return rest
		}
		at += len(elements) + 1
		if o.skipped--; o.skipped == 0 {
			o.filled = false
			put(out, ']')
			return p[at:]
		}
	}
}

// addString reads a string up to its next quote, and returns the rest of p.
func (o *outline) addString(out *bytes.Buffer, p []byte) []byte {
	text, rest, quoted := bytes.Cut(p, []byte(`"`))
	backslashes := 0
	for backslashes < len(text) && text[len(text)-1-backslashes] == '\\' {
		backslashes++
	}
	carried := o.escaped && backslashes == len(text)
	o.escaped = carried != (backslashes%2 == 1)
	if quoted && o.escaped {
		text, o.escaped = p[:len(text)+1], false
	} else if quoted {
		o.inString = false
	}
	room := max(min(maxString-o.length, maxOutline-out.Len()), 0)
	o.countText(text)
	if o.skipped > 0 {
		return rest
	}
	out.Write(text[:min(len(text), room)])
	if !o.inString {
		if o.length > maxString {
			dropCutEscape(out)
		}
		put(out, '"')
	}
	return rest
}

// countText counts the next part of a string.
func (o *outline) countText(text []byte) {
	counted := len(text)
	if room := attachmentBytes - o.length; counted > room && endsInBase64(text) {
		counted = max(room, 0)
	}
	o.length += len(text)
	o.textBytes += counted
}

// dropCutEscape removes the end of a string that may have been cut inside an escape sequence.
func dropCutEscape(out *bytes.Buffer) {
	text := out.Bytes()
	from := max(len(text)-len(`\u000`), 0)
	if i := bytes.LastIndexByte(text[from:], '\\'); i >= 0 {
		out.Truncate(len(bytes.TrimRight(text[:from+i], `\`)))
	}
}

func put(out *bytes.Buffer, c byte) {
	if out.Len() < maxOutline {
		out.WriteByte(c)
	}
}
