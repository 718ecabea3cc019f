package textfile

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Encoding is a code page that the user has named. The zero value names none.
type Encoding struct {
	name     string
	codePage encoding.Encoding
}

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
	*e = Encoding{string(text), codePage}
	return nil
}

// Decode is like the function Decode, but reads a file that is not Unicode in e. Without e, that file must be Western text.
func (e Encoding) Decode(file []byte) ([]byte, error) {
	if utf8.Valid(file) {
		e = Encoding{}
	}
	r, err := e.NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	var fallback windows1252
	text, err := io.ReadAll(transform.NewReader(r, &fallback))
	return text, cmp.Or(err, fallback.check())
}

// convert returns the text in UTF-8. It keeps a file that has been saved as UTF-8 since the user named its encoding.
func (e Encoding) convert(file io.Reader) io.Reader {
	byChance := 8 // so many continuation bytes may be valid UTF-8 in a double-byte code page
	if _, singleByte := e.codePage.(*charmap.Charmap); singleByte {
		byChance = 0
	}
	in := bufio.NewReaderSize(file, headBytes)
	head, _ := in.Peek(headBytes) // the first read returns the error again
	if len(head) == headBytes {
		head = head[:bytes.LastIndexByte(head, '\n')+1]
	}
	switch {
	case e.codePage == unicode.UTF8: // replaces the characters that an export has cut
		return e.codePage.NewDecoder().Reader(in)
	case bytes.HasPrefix(head, []byte(ByteOrderMark)), utf8.Valid(head) && len(head)-utf8.RuneCount(head) > byChance:
		return in
	}
	return transform.NewReader(in, strictDecoder{e.codePage.NewDecoder(), e.name})
}

// strictDecoder fails where its decoder would replace invalid bytes.
type strictDecoder struct {
	transform.Transformer
	name string
}

func (d strictDecoder) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	written, read, err = d.Transformer.Transform(dst, src, atEOF)
	if at := bytes.Index(dst[:written], []byte(string(utf8.RuneError))); at >= 0 {
		return at, read, fmt.Errorf("the file must be in the --encoding %s, got invalid bytes after %q", d.name, dst[max(at-20, 0):at])
	}
	return written, read, err
}
