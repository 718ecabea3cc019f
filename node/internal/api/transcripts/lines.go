package transcripts

import (
	"context"
	"encoding/json"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// readBatch is the number of records in one read of the store.
	readBatch = 256
	// limitedBytes is the payload size at which a response with a limit ends early, because its client may hold it in memory.
	limitedBytes = 4 << 20
	// writeTimeout is how long a client may take to accept one record.
	writeTimeout = time.Minute
)

// The lines of an export. Kind tells them apart, because a record can have any type.
type (
	// startLine is the first line.
	startLine struct {
		Kind string `json:"kind"`
		session
	}
	// trimmedLine stands for records that the store no longer has.
	trimmedLine struct {
		Kind    string `json:"kind"`
		Missing uint64 `json:"missing"`
	}
	recordLine struct {
		Kind       string               `json:"kind"`
		Cursor     protocol.Cursor      `json:"cursor"`
		Number     uint64               `json:"number"`
		RecordedAt int64                `json:"recorded_at"`
		Direction  transcript.Direction `json:"direction"`
		Type       protocol.Type        `json:"type"`
		MessageID  string               `json:"message_id,omitempty"`
		CausedBy   string               `json:"caused_by,omitempty"`
		Generation int64                `json:"generation,omitempty"`
		// PayloadBase64 replaces a payload that is not JSON in UTF-8.
		PayloadBase64 []byte `json:"payload_base64,omitempty"`
		// Payload is last, so that the console can show its text without parsing it, which would round large numbers.
		Payload json.RawMessage `json:"payload,omitempty"`
	}
	// endLine is the last line of a response that was not cut.
	endLine struct {
		Kind   string          `json:"kind"`
		Cursor protocol.Cursor `json:"cursor"`
		More   bool            `json:"more"`
		// Previous and Last are the cursors after which the previous page and the last page start.
		Previous protocol.Cursor `json:"previous,omitzero"`
		Last     protocol.Cursor `json:"last,omitzero"`
	}
	// errorLine is the last line after a failure.
	errorLine struct {
		Kind  string `json:"kind"`
		Error string `json:"error"`
	}
)

func recordOf(e *transcript.Entry, b transcript.Bounds) recordLine {
	line := recordLine{
		Kind: "record", Cursor: b.StreamID(e.Cursor), RecordedAt: e.RecordedAt, Direction: e.Direction, Type: e.Type, MessageID: e.MessageID,
		CausedBy: e.CausedBy, Generation: e.Generation, Number: e.Cursor.Seq,
	}
	if json.Valid(e.Payload) && utf8.Valid(e.Payload) {
		line.Payload = e.Payload
	} else {
		line.PayloadBase64 = e.Payload
	}
	return line
}

// lineWriter writes JSON lines until the first error.
type lineWriter struct {
	enc     *json.Encoder
	control *http.ResponseController
	err     error
}

func (lw *lineWriter) write(line any) {
	if lw.err == nil {
		_ = lw.control.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only without support for deadlines
		lw.err = lw.enc.Encode(line)
	}
}

// writeLines responds with the records up to s.Newest, so that the export of a busy session ends. It holds one page in memory.
func (rd *Reader) writeLines(w http.ResponseWriter, r *http.Request, s transcript.Summary, q exportQuery) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	out := &lineWriter{enc: json.NewEncoder(w), control: http.NewResponseController(w)}
	out.enc.SetEscapeHTML(false)
	out.write(startLine{"start", rd.sessionOf(s)})
	after, _ := s.Position(q.after)
	at, records, size := after.Seq, 0, 0
	open := func() bool { return at < s.Newest && (q.limit == 0 || records < q.limit && size < limitedBytes) }
	for out.err == nil && open() {
		page, failure := rd.read(r.Context(), s, at)
		if failure != "" {
			out.write(errorLine{"error", failure})
			return
		}
		entries, next := page.Entries, page.Oldest
		if len(entries) > 0 {
			next = entries[0].Cursor.Seq
		}
		if before := min(next-1, s.Newest); before > at {
			out.write(trimmedLine{"trimmed", before - at})
			at = before
		}
		for i := 0; i < len(entries) && open(); i++ {
			out.write(recordOf(&entries[i], s.Bounds))
			at, records, size = entries[i].Cursor.Seq, records+1, size+len(entries[i].Payload)
		}
	}
	end := endLine{Kind: "end", Cursor: s.StreamID(s.At(at)), More: at < s.Newest}
	if q.limit > 0 && after.Seq >= s.Oldest {
		end.Previous = s.StreamID(s.At(pageStart(s.Bounds, after.Seq, q.limit)))
	}
	if end.More {
		end.Last = s.StreamID(s.At(max(pageStart(s.Bounds, s.Newest, q.limit), at)))
	}
	out.write(end)
}

// pageStart returns the position after which a page must start to end at last, or 0 if that page is the first.
func pageStart(b transcript.Bounds, last uint64, limit int) uint64 {
	if last < b.Oldest+uint64(limit) {
		return 0
	}
	return last - uint64(limit)
}

// read returns a page with at least one entry after seq, unless all have been trimmed. Otherwise it returns why it cannot.
func (rd *Reader) read(ctx context.Context, s transcript.Summary, seq uint64) (_ transcript.Page, failure string) {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	page, err := rd.Catalog.ReadKey(limited, s.Key, s.At(seq), readBatch)
	if err != nil {
		rd.warn(ctx, err)
		return page, storeFailure
	}
	end := s.At(s.Newest)
	emptied := page.Epoch == s.Epoch && page.Oldest > s.Newest
	if (len(page.Entries) == 0 && !emptied) || page.StreamID(end) != s.StreamID(end) {
		return page, "the transcript expired or was lost during the export"
	}
	return page, ""
}
