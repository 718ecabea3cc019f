package replay

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"regexp"
	"strings"
)

// payloadStart begins every payload. A scan searches for it to find the next record after damage.
const payloadStart = `{"status":`

var laterVersion = regexp.MustCompile(`^aquifer responses ([2-9]|[1-9][0-9])`)

// span is a range of offsets in a file, without its end.
type span struct{ start, end int64 }

// contents is the result of a scan.
type contents struct {
	index   map[Slot]extent // the last intact record of each slot
	damaged []span
	end     int64 // the size of the file, less a record that a crash has cut off
}

// scanner reads a file from start to end.
type scanner struct {
	file *os.File
	size int64
	buf  []byte
	err  error // the first failed read; such a read returns no data
}

// scan verifies and indexes the records of a file. It continues after damage.
func scan(f *os.File) (contents, error) {
	stat, err := f.Stat()
	if err != nil {
		return contents{}, err
	}
	s := &scanner{file: f, size: stat.Size(), buf: make([]byte, 64<<10)}
	header := string(s.read(0, int64(len(magic))))
	c := contents{index: make(map[Slot]extent), end: int64(len(magic))}
	if !strings.HasPrefix(magic, header) {
		c.end = s.nextRecord(0)
		if foreign := c.end == s.size && strings.Trim(header, "\x00") != ""; s.err == nil && (foreign || laterVersion.MatchString(header)) {
			return contents{}, fmt.Errorf("the file must start with %q, got %q; a later version may have written it", magic, header)
		}
		c.damaged = []span{{0, c.end}}
	}
	for c.end < s.size && s.err == nil {
		if slot, e, ok := s.record(c.end); ok {
			if c.end = e.end(); slot != fillerSlot {
				c.index[slot] = e
			}
			continue
		}
		gap := span{c.end, s.afterDamage(c.end)}
		if gap.end == s.size && s.cutOff(gap.start) {
			break
		}
		if c.end = gap.end; !s.consistsOf(gap, padding) {
			c.damaged = append(c.damaged, gap)
		}
	}
	return c, s.err
}

// read returns up to n bytes from an offset, which are valid until the next call.
func (s *scanner) read(offset, n int64) []byte {
	got, err := s.file.ReadAt(s.buf[:min(n, int64(len(s.buf)))], offset)
	if err != nil && !errors.Is(err, io.EOF) && s.err == nil {
		s.err = err
	}
	return s.buf[:got]
}

// each passes the bytes of a span to visit, in pieces. It reports whether it has reached the end and visit has accepted them all.
func (s *scanner) each(r span, visit func([]byte) bool) bool {
	for r.start < r.end {
		piece := s.read(r.start, r.end-r.start)
		if len(piece) == 0 || !visit(piece) {
			return false
		}
		r.start += int64(len(piece))
	}
	return true
}

func (s *scanner) consistsOf(r span, b byte) bool {
	return s.each(r, func(piece []byte) bool { return bytes.Count(piece, []byte{b}) == len(piece) })
}

func (s *scanner) head(offset int64) (_ Slot, _ extent, ok bool) {
	head := s.read(offset, headSize)
	if len(head) < headSize {
		return Slot{}, extent{}, false
	}
	return decodeHead(head, offset)
}

// record reads the record at an offset. ok is false unless its head and its payload are intact.
func (s *scanner) record(offset int64) (slot Slot, e extent, ok bool) {
	var sum uint32
	slot, e, ok = s.head(offset)
	ok = ok && s.each(span{e.offset, e.end()}, func(piece []byte) bool {
		sum = crc32.Update(sum, crc32.IEEETable, piece)
		return true
	})
	return slot, e, ok && sum == e.checksum
}

// afterDamage returns where the scan continues after a damaged record. It avoids searching a payload whose extent is certain,
// because a body may itself contain records.
func (s *scanner) afterDamage(offset int64) int64 {
	if _, e, ok := s.head(offset); ok {
		if _, _, followed := s.head(e.end()); followed || e.end() == s.size {
			return e.end()
		}
	}
	return s.nextRecord(offset + 1)
}

// nextRecord returns the offset of the first intact head at or after from, or the size of the file.
func (s *scanner) nextRecord(from int64) int64 {
	for at := from + headSize; ; {
		piece := s.read(at, s.size)
		i := bytes.Index(piece, []byte(payloadStart))
		switch {
		case i >= 0:
			at += int64(i)
			if _, _, ok := s.head(at - headSize); ok {
				return at - headSize
			}
			at++
		case len(piece) < len(payloadStart):
			return s.size
		default:
			at += int64(len(piece) - len(payloadStart) + 1)
		}
	}
}

// cutOff reports whether the rest of the file is what a crash leaves of a write: the start of a record, or zeros.
func (s *scanner) cutOff(offset int64) bool {
	_, e, ok := s.head(offset)
	return offset+headSize > s.size || ok && e.end() > s.size || s.consistsOf(span{offset, s.size}, 0)
}
