package job

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// The functions in this file convert a JSON value that the decoder has validated into the value of a field.

func wrongType(field, wanted string, v jsontext.Value) error {
	return fault.New(fault.Invalid, "%s must be %s, got %s", field, wanted, shown(v, v.Kind()))
}

// shown describes a JSON value in an error message. It does not quote objects and arrays, which may contain secrets.
func shown(v jsontext.Value, kind jsontext.Kind) string {
	switch {
	case kind == '{':
		return "an object"
	case kind == '[':
		return "an array"
	case len(v) == 0 || len(v) > 100:
		return kind.String()
	default:
		return string(v)
	}
}

func stringValue(field string, v jsontext.Value) (string, error) {
	if v.Kind() != '"' {
		return "", wrongType(field, "a string", v)
	}
	if bytes.IndexByte(v, '\\') < 0 {
		return string(v[1 : len(v)-1]), nil
	}
	var buf [128]byte
	text, err := jsontext.AppendUnquote(buf[:0], v)
	return string(text), err
}

// unquoted returns the JSON value that a string holds, or else v. Files converted from CSV have their numbers in strings.
func unquoted(v jsontext.Value) jsontext.Value {
	if v.Kind() == '"' {
		if inner := jsontext.Value(bytes.TrimSpace(v[1 : len(v)-1])); inner.IsValid() {
			return inner
		}
	}
	return v
}

func boolValue(field string, v jsontext.Value) (bool, error) {
	kind := unquoted(v).Kind()
	if kind != 't' && kind != 'f' {
		return false, wrongType(field, "true or false", v)
	}
	return kind == 't', nil
}

func integerValue(field string, v jsontext.Value) (int64, error) {
	n, err := strconv.ParseInt(integerDigits(unquoted(v)), 10, 64)
	if err != nil {
		return 0, wrongType(field, "an integer of 64 bits", v)
	}
	return n, nil
}

// identifier accepts a string or an integer of any size, which becomes its decimal digits.
func identifier(field string, v jsontext.Value) (string, error) {
	if v.Kind() == '"' {
		return stringValue(field, v)
	}
	if digits := integerDigits(v); digits != "" {
		return digits, nil
	}
	return "", wrongType(field, "a string or an integer", v)
}

// integerDigits returns the decimal form of a whole number, which may be written as 3, 3.0 or 3e0. It returns "" for any other value.
func integerDigits(v jsontext.Value) string {
	if v.Kind() != '0' {
		return ""
	}
	text := string(v)
	if strings.ContainsAny(text, "eE") {
		const exact = 1 << 53 // a float64 holds every integer below it
		f, err := strconv.ParseFloat(text, 64)
		if err != nil || f != math.Trunc(f) || math.Abs(f) >= exact {
			return ""
		}
		return strconv.FormatInt(int64(f), 10)
	}
	whole, fraction, _ := strings.Cut(text, ".")
	if strings.Trim(fraction, "0") != "" {
		return ""
	}
	return whole
}

// bodyValue returns the content of a string, or the unchanged text of an object or array. The result is not nil.
func bodyValue(v jsontext.Value) ([]byte, error) {
	switch kind := v.Kind(); {
	case kind == '{', kind == '[':
		return bytes.Clone(v), nil
	case kind != '"':
		return nil, wrongType("body", "a string, an object or an array", v)
	case bytes.IndexByte(v, '\\') < 0:
		return bytes.Clone(v[1 : len(v)-1]), nil
	default:
		return jsontext.AppendUnquote(make([]byte, 0, len(v)), v)
	}
}

// headersValue accepts an object of strings, numbers and booleans. It skips nulls.
func headersValue(field string, v jsontext.Value) (list []Header, err error) {
	if v.Kind() != '{' {
		return nil, wrongType(field, "an object of strings", v)
	}
	err = readObject(v, "/"+field, func(name string, v jsontext.Value) (err error) {
		h := Header{Name: name}
		switch v.Kind() {
		case 'n':
			return nil
		case '0', 't', 'f':
			h.Value = string(v)
		case '"':
			h.Value, err = stringValue(name, v)
		default:
			err = wrongType(field+"/"+name, "a string, a number or a boolean", v)
		}
		list = append(list, h)
		return err
	})
	return list, err
}

func sortHeaders(list []Header) {
	slices.SortStableFunc(list, func(a, b Header) int {
		return cmp.Or(strings.Compare(canonical(a.Name), canonical(b.Name)), strings.Compare(a.Name, b.Name))
	})
}
