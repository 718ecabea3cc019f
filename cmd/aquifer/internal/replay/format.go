package replay

import (
	"bytes"
	"encoding/binary"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"hash/crc32"
	"math"
	"net/http"
	"os"
)

// A file is the line magic, followed by records. A record is a recordHead in big-endian order, the CRC-32 (IEEE) of that head, and
// a payload. The payload is a Response as one line of JSON, followed by the body. Every later release must read this version.
//
// Open replaces damage with a record of fillerSlot, or with padding.
const (
	magic    = "aquifer responses 1\n"
	headSize = 48
	padding  = '\n'
)

// fillerSlot belongs to no call.
var fillerSlot = Slot{Repeat: math.MaxUint32}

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

func (e extent) end() int64 { return e.offset + int64(e.size) }

func encode(slot Slot, resp Response) ([]byte, error) {
	line, err := json.Marshal(resp, jsontext.AllowInvalidUTF8(true), json.Deterministic(true))
	if err != nil {
		return nil, err
	}
	record := append(append(append(make([]byte, headSize, headSize+len(line)+1+len(resp.Body)), line...), '\n'), resp.Body...)
	putHead(record, slot)
	return record, nil
}

// putHead completes a record whose payload is in place.
func putHead(record []byte, slot Slot) {
	payload := record[headSize:]
	n, _ := binary.Encode(record, binary.BigEndian, recordHead{slot, uint32(len(payload)), crc32.ChecksumIEEE(payload)}) // the head fits
	binary.BigEndian.PutUint32(record[n:], crc32.ChecksumIEEE(record[:n]))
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
