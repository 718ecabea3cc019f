package job

import (
	"bytes"
	"encoding/json/jsontext"
	"io"
	"slices"
	"strconv"
)

// maxCanonicalDepth bounds how often canonicalJSON copies a byte, because it sorts each object separately.
const maxCanonicalDepth = 64

// canonicalJSON returns the same text for all spellings of a JSON value. It returns false unless body is one valid
// value without duplicate names. Value.Canonicalize would round numbers to float64, and so confuse two large IDs.
func canonicalJSON(body []byte) (_ []byte, ok bool) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(body))
	text, ok := appendCanonical(make([]byte, 0, len(body)), dec)
	if !ok {
		return nil, false
	}
	_, err := dec.ReadToken()
	return text, err == io.EOF
}

// appendCanonical appends the decoder's next value.
func appendCanonical(b []byte, dec *jsontext.Decoder) (_ []byte, ok bool) {
	kind := dec.PeekKind()
	if kind == '{' || kind == '[' {
		return appendContainer(b, dec)
	}
	value, err := dec.ReadValue()
	switch {
	case err != nil:
		return nil, false
	case kind == '0':
		return appendNumber(b, value), true
	case kind == '"' && bytes.IndexByte(value, '\\') >= 0:
		text, _ := jsontext.AppendUnquote(nil, value) // the decoder has validated it
		b, err = jsontext.AppendQuote(b, text)
		return b, err == nil
	}
	return append(b, value...), true
}

// appendContainer appends the decoder's next value, which is an array or an object.
func appendContainer(b []byte, dec *jsontext.Decoder) (_ []byte, ok bool) {
	open, err := dec.ReadToken()
	if err != nil || dec.StackDepth() > maxCanonicalDepth {
		return nil, false
	}
	isObject, brackets := open.Kind() == '{', "[]"
	if isObject {
		brackets = "{}"
	}
	b = append(b, brackets[0])
	start := len(b)
	var members [][]byte
	for dec.PeekKind() != jsontext.Kind(brackets[1]) {
		from := len(b)
		b, ok = appendCanonical(b, dec)
		if ok && isObject {
			b, ok = appendCanonical(append(b, ':'), dec)
		}
		if !ok {
			return nil, false
		}
		b = append(b, ',')
		if isObject {
			members = append(members, b[from:])
		}
	}
	if !slices.IsSortedFunc(members, bytes.Compare) {
		slices.SortFunc(members, bytes.Compare)
		copy(b[start:], bytes.Join(members, nil))
	}
	_, err = dec.ReadToken()
	return append(b, brackets[1]), err == nil
}

// appendNumber appends a JSON number as its significant digits and an exponent, so that 12, 12.0 and 1.2e1 are equal.
func appendNumber(b, number []byte) []byte {
	mantissa, exponent := number, int64(0)
	if at := bytes.IndexAny(number, "eE"); at >= 0 {
		var err error
		mantissa = number[:at]
		exponent, err = strconv.ParseInt(string(number[at+1:]), 10, 32)
		if err != nil {
			return append(b, number...) // an exponent this large keeps its spelling
		}
	}
	mantissa, negative := bytes.CutPrefix(mantissa, []byte("-"))
	whole, fraction, _ := bytes.Cut(mantissa, []byte("."))
	var buf [32]byte
	all := bytes.TrimLeft(append(append(buf[:0], whole...), fraction...), "0")
	digits := bytes.TrimRight(all, "0")
	if len(digits) == 0 {
		return append(b, '0')
	}
	if negative {
		b = append(b, '-')
	}
	b = append(append(b, digits...), 'e')
	return strconv.AppendInt(b, exponent+int64(len(all)-len(digits)-len(fraction)), 10)
}
