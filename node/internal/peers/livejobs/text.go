package livejobs

import (
	"errors"
	"hash/crc32"
	"io"
	"net/http"
	"strconv"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// sentText is the part of a response that a socket has got.
type sentText struct {
	attempt, status int
	offset          int64
	checksum        uint32 // of the bytes before offset
	complete        bool
}

// sendResponse sends the part of a response of GET /jobs/{id}/response that the socket lacks.
func (f *follower) sendResponse(resp *http.Response) {
	attempt, _ := strconv.Atoi(resp.Header.Get("X-Aqueduct-Attempt"))
	status, _ := strconv.Atoi(resp.Header.Get("X-Aqueduct-Upstream-Status"))
	switch {
	case attempt != f.attempt || status != f.status:
		f.sentText = sentText{attempt: attempt, status: status}
		f.sendText(resp.Body)
	case f.skipSent(resp.Body):
		f.sendText(resp.Body)
	}
}

// skipSent reads the part of a body that the socket has, and reports whether the rest continues it. A node that has
// taken over a job from its copy may reuse an attempt's number, so a resume at an offset could splice two responses.
func (f *follower) skipSent(body io.Reader) bool {
	sum := crc32.NewIEEE()
	_, err := io.CopyN(sum, body, f.offset)
	switch {
	case err == nil && sum.Sum32() == f.checksum:
		return true
	case err == nil, errors.Is(err, io.EOF):
		f.sentText = sentText{} // the next read starts anew
	}
	return false
}

// sendText sends a body as it arrives. It holds back the start of a character until its end has arrived.
func (f *follower) sendText(body io.Reader) {
	buf := make([]byte, f.textBytes)
	var held int
	for err := error(nil); err == nil; {
		var n int
		n, err = body.Read(buf[held:])
		part, atEnd := buf[:held+n], errors.Is(err, io.EOF)
		end := len(part)
		if !atEnd {
			end = wholeCharacters(part)
		}
		isEmptyBody := atEnd && f.offset == 0 && !f.complete
		if end > 0 || isEmptyBody {
			f.checksum = crc32.Update(f.checksum, crc32.IEEETable, part[:end])
			text := validText(part[:end])
			f.send(protocol.JobUpdate{Attempt: f.attempt, ResponseStatus: f.status, Offset: f.offset, Text: text})
			f.offset += int64(end)
		}
		f.complete = atEnd
		held = copy(buf, part[end:])
	}
}

// wholeCharacters returns the length of b without an incomplete character at its end.
func wholeCharacters(b []byte) int {
	for i := len(b) - 1; i >= 0 && i > len(b)-utf8.UTFMax; i-- {
		if utf8.RuneStart(b[i]) && !utf8.FullRune(b[i:]) {
			return i
		}
	}
	return len(b)
}

// validText replaces each byte of b that is not UTF-8 with "?". Unlike U+FFFD, that keeps the offsets right.
func validText(b []byte) string {
	for i := 0; i < len(b); {
		r, size := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && size == 1 {
			b[i] = '?'
		}
		i += size
	}
	return string(b)
}
