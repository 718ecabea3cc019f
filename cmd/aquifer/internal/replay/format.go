package replay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// A file is the line magic, followed by records. A record is a recordHead in big-endian order, the CRC-32 (IEEE) of that head, and
// a payload. The payload is a Response as one line of JSON, followed by the body. Every later release must read this version.
const (
	magic    = "aquifer responses 1\n"
	headSize = 48
)

type recordHead struct {
	Slot     Slot
	Size     uint32 // of the payload
	Checksum uint32 // CRC-32 of the payload
}

// Response is a complete response.
type Response struct {
	Status int         `json:"status"`
	Header http.Header `json:"header"`
	Body   []byte      `json:"-"`
}

// extent locates a payload in a file.
type extent struct {
	offset         int64
	size, checksum uint32
}

func encode(slot Slot, resp Response) ([]byte, error) {
	line, err := json.Marshal(resp, jsontext.AllowInvalidUTF8(true), json.Deterministic(true))
	if err != nil {
		return nil, err
	}
	record := append(append(append(make([]byte, headSize, headSize+len(line)+1+len(resp.Body)), line...), '\n'), resp.Body...)
	payload := record[headSize:]
	n, err := binary.Encode(record, binary.BigEndian, recordHead{slot, uint32(len(payload)), crc32.ChecksumIEEE(payload)})
	binary.BigEndian.PutUint32(record[n:], crc32.ChecksumIEEE(record[:n]))
	return record, err
}

// decodeHead reads the head of the record that starts at offset. ok is false if it is damaged.
func decodeHead(head []byte, offset int64) (_ Slot, _ extent, ok bool) {
	var h recordHead
	n, err := binary.Decode(head, binary.BigEndian, &h)
	ok = err == nil && binary.BigEndian.Uint32(head[n:]) == crc32.ChecksumIEEE(head[:n])
	return h.Slot, extent{offset + headSize, h.Size, h.Checksum}, ok
}

// read returns the response at e. ok is false if it is damaged.
func (e extent) read(f *os.File) (resp Response, ok bool) {
	payload := make([]byte, e.size)
	if _, err := f.ReadAt(payload, e.offset); err != nil || crc32.ChecksumIEEE(payload) != e.checksum {
		return resp, false
	}
	line, body, _ := bytes.Cut(payload, []byte("\n"))
	err := json.Unmarshal(line, &resp)
	resp.Body = body
	return resp, err == nil
}

// scan indexes a file up to its first incomplete record, and returns that offset. It reads no payload. The last record of a slot wins.
func scan(f *os.File) (index map[Slot]extent, end int64, err error) {
	stat, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	head := make([]byte, headSize)
	n, err := f.ReadAt(head[:len(magic)], 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, 0, err
	}
	if !strings.HasPrefix(magic, string(head[:n])) {
		return nil, 0, fmt.Errorf("the file must start with %q, got %q; a later version may have written it", magic, head[:n])
	}
	index = make(map[Slot]extent)
	for end = int64(len(magic)); end+headSize <= stat.Size(); {
		if _, err := f.ReadAt(head, end); err != nil {
			return nil, 0, err
		}
		slot, e, ok := decodeHead(head, end)
		if !ok || e.offset+int64(e.size) > stat.Size() {
			break
		}
		index[slot], end = e, e.offset+int64(e.size)
	}
	return index, end, nil
}
