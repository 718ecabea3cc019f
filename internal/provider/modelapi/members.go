package modelapi

import "bytes"

// member is a string value in JSON text. An element of an array has the array's name.
type member struct {
	name, value []byte // without their quotes, and still escaped
	start       int    // the index of value in the text
	depth       int    // 1 in the top-level object
	parent      []byte // the name of the enclosing object, if depth is 2
	object      int    // the same for adjacent members of one object
}

// memberScanner finds the string values of JSON text in one pass, without allocating. It validates nothing.
type memberScanner struct {
	member
	text []byte
	at   int
}

// next advances to the next string value, and reports whether there is one.
func (s *memberScanner) next() bool {
	for ; s.at < len(s.text); s.at++ {
		switch s.text[s.at] {
		case '{':
			if s.depth++; s.depth == 2 {
				s.parent = s.name
			}
			s.object++
		case '}':
			s.depth--
			s.object++
			s.name = nil
		case '"':
			start := s.at + 1
			length := stringLength(s.text[start:])
			if length < 0 {
				return false
			}
			s.at = start + length
			if !startsWithColon(s.text[s.at+1:]) {
				s.start, s.value = start, s.text[start:s.at]
				s.at++
				return true
			}
			s.name = s.text[start:s.at]
		}
	}
	return false
}

// OuterStrings calls visit for each string in a JSON object, with a nil parent, and in the objects directly inside it. The text may be
// cut off.
func OuterStrings(text []byte, visit func(parent, name, value []byte)) {
	for s := (memberScanner{text: text}); s.next(); {
		switch s.depth {
		case 1:
			visit(nil, s.name, s.value)
		case 2:
			visit(s.parent, s.name, s.value)
		}
	}
}

// stringLength returns the index of the first quote in b that is not escaped, or -1.
func stringLength(b []byte) int {
	for end := 0; ; end++ {
		i := bytes.IndexByte(b[end:], '"')
		if i < 0 {
			return -1
		}
		end += i
		backslashes := 0
		for backslashes < end && b[end-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return end
		}
	}
}

func startsWithColon(b []byte) bool { return firstToken(b) == ':' }

// firstToken returns the first byte of b that is not white space, or 0.
func firstToken(b []byte) byte {
	for _, c := range b {
		if c > ' ' {
			return c
		}
	}
	return 0
}

// stringTokenizer finds the members with short string values in JSON text that arrives byte by byte, in constant memory.
type stringTokenizer struct {
	name, value []byte // of the latest member, cut off after maxIDBytes+1

	inString, escaped bool
	afterColon        bool
}

// add takes the next byte, and reports whether it ends a value.
func (t *stringTokenizer) add(c byte) (endsValue bool) {
	switch {
	case !t.inString && c == '"':
		t.inString, t.escaped = true, false
		t.name, t.value = t.value, t.name[:0]
	case !t.inString:
		t.afterColon = c == ':' || c <= ' ' && t.afterColon
	case c == '"' && !t.escaped, c == '\n': // a comment in an event stream may have an odd number of quotes
		endsValue = t.afterColon
		t.inString, t.afterColon = false, false
	default:
		t.escaped = c == '\\' && !t.escaped
		if len(t.value) <= maxIDBytes {
			t.value = append(t.value, c)
		}
	}
	return endsValue
}
