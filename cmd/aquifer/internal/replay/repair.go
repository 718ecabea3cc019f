package replay

import (
	"bytes"
	"fmt"
	"slices"
)

// maxFillerBytes limits the memory that a repair needs.
const maxFillerBytes = 1 << 20

// Damage describes what Open has skipped. It is empty if the file was intact, or only cut off by a crash.
func (l *Log) Damage() string { return l.damage }

// repair overwrites the damaged parts of the file, so that they are reported only once, and writes its first line.
func (l *Log) repair(damaged []span) error {
	l.damage = describe(damaged, len(l.index))
	header := int64(len(magic))
	l.end = max(l.end, header)
	if err := l.file.Truncate(l.end); err != nil {
		return err
	}
	// If the start of the file is missing, an intact record may be where the first line belongs.
	for slot, e := range l.index {
		if e.offset-headSize >= header {
			continue
		}
		if resp, ok := e.read(l.file); ok {
			if err := l.Put(slot, resp); err != nil {
				return err
			}
		}
		damaged = append(slices.Clip(damaged), span{header, e.end()})
	}
	for _, gap := range damaged {
		for at := max(gap.start, header); at < gap.end; {
			size := gap.end - at
			if size > 2*maxFillerBytes {
				size = maxFillerBytes
			}
			if _, err := l.file.WriteAt(filler(int(size)), at); err != nil {
				return err
			}
			at += size
		}
	}
	_, err := l.file.WriteAt([]byte(magic), 0)
	return err
}

// filler returns bytes that a scan skips: a record of no call, which earlier releases also skip, or padding if none fits.
func filler(size int) []byte {
	b := bytes.Repeat([]byte{padding}, size)
	if size >= headSize+len(payloadStart) {
		copy(b[headSize:], payloadStart)
		putHead(b, fillerSlot)
	}
	return b
}

func describe(damaged []span, kept int) string {
	if len(damaged) == 0 {
		return ""
	}
	var total int64
	for _, gap := range damaged {
		total += gap.end - gap.start
	}
	return fmt.Sprintf("skipped %d damaged bytes, the first at offset %d; the calls whose responses were there run again (intact responses: %d)",
		total, damaged[0].start, kept)
}
