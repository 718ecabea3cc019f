package statusline

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	escape = 0x1b
	// maxSequence limits how much of an escape sequence is kept. Only short ones move the cursor.
	maxSequence = 32
)

// screen follows a command's output closely enough to tell whether the rows below the cursor are empty.
type screen struct {
	rows, columns int

	pending  []byte // an unfinished escape sequence or character
	previous byte
	column   int  // counts every character as one column
	used     bool // the cursor's row has text
	above    int  // how many rows below the cursor may have text
	// The command owns the whole screen while it uses the alternate screen or a scrolling region, or has saved the cursor.
	alternate, region, saved bool
}

// overlay returns the sequences that draw and erase a line of ASCII text, or empty strings if there is no safe place for it. Both
// leave the cursor where it is.
func (s *screen) overlay(text string) (draw, erase string) {
	atMargin := s.column > 0 && s.column%max(s.columns, 1) == 0 // moving the cursor would cancel the pending wrap
	if text == "" || s.columns < 2 || len(s.pending) > 0 || s.above > 0 || s.alternate || s.region || s.saved || atMargin {
		return "", ""
	}
	const save, restore, down, up, dim, eraseBelow = "\x1b7", "\x1b8", "\x1bD", "\x1bM", "\x1b[0;2m", "\r\x1b[J"
	text = dim + text[:min(len(text), s.columns-1)]
	if !s.used {
		// Some terminals move the screen into their history if it is erased from the top left corner.
		const eraseFromHere = "\r\x1b[K\x1b[C\x1b[J"
		return save + "\r" + text + restore, save + eraseFromHere + restore
	}
	return down + up + save + down + "\r" + text + restore, save + down + eraseBelow + restore // the first down scrolls if it must
}

func (s *screen) write(output []byte) {
	for _, b := range output {
		switch {
		case len(s.pending) > 0 && s.pending[0] == escape:
			s.continueSequence(b)
		case b == escape:
			s.pending = append(s.pending[:0], b)
		case s.alternate: // the terminal restores the main screen and its cursor
			s.pending = s.pending[:0]
		case b >= utf8.RuneSelf:
			if s.pending = append(s.pending, b); utf8.FullRune(s.pending) {
				s.pending, s.column, s.used = s.pending[:0], s.column+1, true
			}
		default:
			s.pending = s.pending[:0]
			s.ascii(b)
		}
		s.previous = b
	}
}

func (s *screen) ascii(b byte) {
	switch {
	case b == '\n':
		s.used, s.above = s.above > 0, max(s.above-1, 0)
	case b == '\r':
		s.column = 0
	case b == '\b':
		s.column = max(s.column-1, 0)
	case b == '\t':
		s.column += 8 - s.column%8
	case b >= ' ':
		s.column, s.used = s.column+1, true
	}
}

// continueSequence adds a byte to an escape sequence (ECMA-48), and applies the sequence if it is complete.
func (s *screen) continueSequence(b byte) {
	if len(s.pending) < maxSequence {
		s.pending = append(s.pending, b)
	}
	switch kind := s.pending[1]; {
	case strings.IndexByte("]PX^_", kind) >= 0: // a string, such as a title or an image
		if b != '\a' && (b != '\\' || s.previous != escape) {
			return
		}
	case kind == '[':
		if len(s.pending) == 2 || b < '@' {
			return
		}
		s.control(string(s.pending[2:len(s.pending)-1]), b)
	case b < '0': // an intermediate byte
		return
	case kind == '7':
		s.control("", 's')
	case kind == '8':
		s.control("", 'u')
	case kind == 'M':
		s.control("", 'A')
	case kind == 'c':
		*s = screen{rows: s.rows, columns: s.columns}
	}
	s.pending = s.pending[:0]
}

// control applies a control sequence.
func (s *screen) control(parameters string, final byte) {
	if modes, private := strings.CutPrefix(parameters, "?"); private {
		isAlternate := func(mode string) bool { return mode == "47" || mode == "1047" || mode == "1049" }
		if (final == 'h' || final == 'l') && slices.ContainsFunc(strings.Split(modes, ";"), isAlternate) {
			s.alternate, s.region = final == 'h', false
		}
		return
	}
	if s.alternate {
		return
	}
	n, _ := strconv.Atoi(parameters)
	switch final {
	case 'A', 'F':
		s.used, s.above = true, min(s.above+max(n, 1), s.rows)
	case 'B', 'E':
		s.used, s.above = true, max(s.above-max(n, 1), 0)
	case 'H', 'f', 'd':
		s.used, s.above, s.column = true, s.rows, 0
	case 'J':
		if n == 0 || n == 2 {
			s.above = 0
		}
	case 'r':
		s.region, s.above = parameters != "" && parameters != "1;"+strconv.Itoa(s.rows), s.rows
	case 's':
		s.saved = true
	case 'u':
		if parameters == "" { // with parameters, it sets a keyboard protocol
			s.saved, s.used, s.above = false, true, s.rows
		}
	}
}
