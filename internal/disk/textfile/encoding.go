package textfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Encoding is a code page that the user has named. The zero value names none.
type Encoding struct{ codePage encoding.Encoding }

var (
	windowsName = regexp.MustCompile(`^(?:cp|windows|win|ms)?-?(\d+)$`)
	// aliases holds the names of Windows and Python that the registries lack.
	aliases = map[string]string{
		"cp874": "windows-874", "cp932": "shift_jis", "cp936": "gbk", "cp949": "euc-kr", "cp950": "big5", "cp65001": "utf-8",
		"latin-1": "latin1", "latin-2": "latin2", "mac-roman": "macintosh", "macroman": "macintosh", "utf-8-sig": "utf-8",
	}
)

// UnmarshalText implements encoding.TextUnmarshaler.
func (e *Encoding) UnmarshalText(text []byte) error {
	name := windowsName.ReplaceAllString(strings.ReplaceAll(strings.ToLower(string(text)), "_", "-"), "cp$1")
	codePage, err := htmlindex.Get(cmp.Or(aliases[name], name))
	if err != nil {
		codePage, _ = ianaindex.IANA.Encoding(name) // has the code pages of DOS
	}
	if codePage == nil || codePage == encoding.Replacement {
		return fmt.Errorf("must be an encoding such as windows-1250, cp850, shift_jis, gbk, big5 or euc-kr, got %q", text)
	}
	if codePage == unicode.UTF8 { // its decoder would make a file's own U+FFFD look like an invalid byte
		codePage = nil
	}
	e.codePage = codePage
	return nil
}

// EncodingError reports the first line of a file that is not valid in the file's encoding.
type EncodingError struct {
	Line int
	// Named is set if the user has named the encoding. Otherwise it is UTF-8.
	Named bool
}

func (e EncodingError) Error() string {
	expected := "UTF-8"
	if e.Named {
		expected = "in the code page of --encoding"
	}
	return fmt.Sprintf("line %d has bytes that are not %s; save the file as UTF-8", e.Line, expected)
}

// validator is a transform.Transformer that copies decoded text up to its first invalid byte, and then returns an EncodingError.
type validator struct {
	named bool // the decoder of a code page has replaced each invalid byte with U+FFFD
	lines int
}

func (v *validator) Reset() { v.lines = 0 }

func (v *validator) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	n, _, err := encoding.UTF8Validator.Transform(dst, src, atEOF)
	if v.named {
		if at := bytes.IndexRune(dst[:n], utf8.RuneError); at >= 0 {
			n = at
			err = encoding.ErrInvalidUTF8
		}
	}
	v.lines += bytes.Count(dst[:n], []byte("\n"))
	if errors.Is(err, encoding.ErrInvalidUTF8) {
		err = EncodingError{Line: v.lines + 1, Named: v.named}
	}
	return n, n, err
}

var errAlreadyUTF8 = errors.New("the file is UTF-8, which --encoding would garble; leave that flag out")

// notUTF8 is a transform.Transformer that copies a file. It fails at the end if the file was UTF-8 and not only ASCII.
type notUTF8 struct{ multibyte, invalid bool }

func (u *notUTF8) Reset() { *u = notUTF8{} }

func (u *notUTF8) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	if u.invalid {
		return transform.Nop.Transform(dst, src, atEOF)
	}
	n, _, err := encoding.UTF8Validator.Transform(dst, src, atEOF)
	u.multibyte = u.multibyte || utf8.RuneCount(dst[:n]) < n
	if u.invalid = errors.Is(err, encoding.ErrInvalidUTF8); u.invalid {
		return transform.Nop.Transform(dst, src, atEOF)
	}
	if err == nil && atEOF && u.multibyte {
		err = errAlreadyUTF8
	}
	return n, n, err
}

// check returns an EncodingError unless text from Decode is valid UTF-8.
func check(text []byte) error {
	_, _, err := transform.Bytes(new(validator), text)
	return err
}
