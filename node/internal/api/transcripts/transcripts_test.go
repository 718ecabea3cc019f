package transcripts

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// scripted has the records 3 to 7 of epoch 9. Each read returns the next of seqs, in which 0 is a failure.
type scripted struct {
	transcript.Catalog
	seqs    []uint64
	payload string
}

func (*scripted) Stat(context.Context, transcript.Key) (transcript.Summary, error) {
	return transcript.Summary{Epoch: 9, Oldest: 3, Newest: 7}, nil
}

func (s *scripted) ReadKey(context.Context, transcript.Key, protocol.Cursor, int) (page transcript.Page, err error) {
	if len(s.seqs) == 0 {
		return page, nil
	}
	e := transcript.Entry{Cursor: protocol.Cursor{Epoch: 9, Seq: s.seqs[0]}, Type: "end", Payload: []byte(s.payload)}
	if s.seqs = s.seqs[1:]; e.Cursor.Seq == 0 {
		return page, errors.New("the disk failed")
	}
	return transcript.Page{Entries: []transcript.Entry{e}}, nil
}

func get(t *testing.T, c transcript.Catalog, path string) *httptest.ResponseRecorder {
	w, rd := httptest.NewRecorder(), &Reader{Catalog: c, Logger: slog.New(slog.DiscardHandler)}
	mux.New(rd.Routes()).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/websocket/"+path, http.NoBody))
	return w
}

func TestExportSaysWhatItLacks(t *testing.T) {
	record := func(seq, rest string) string {
		return `{"kind":"record","cursor":"9-` + seq + `","number":` + seq + `,"recorded_at":0,"direction":"","type":"end"` + rest + "}\n"
	}
	const two, end = `{"kind":"trimmed","missing":2}` + "\n", `{"kind":"end","cursor":"9-7","more":false}`
	more := func(last string) string { return `{"kind":"end","cursor":"9-3","more":true,"last":"` + last + `"}` }
	large := `"` + strings.Repeat("x", limitedBytes) + `"`
	for name, tt := range map[string]struct {
		query string
		store scripted
		want  string
	}{
		"trimmed before and during": {"", scripted{seqs: []uint64{3, 6, 7, 8}}, two + record("3", "") + two + record("6", "") + record("7", "") + end},
		"trimmed past the end":      {"&after=9-5", scripted{seqs: []uint64{20}}, two + end},
		"nothing new":               {"&after=9-7", scripted{}, end},
		"limit":                     {"&after=9-2&limit=1", scripted{seqs: []uint64{3, 4}}, record("3", "") + more("9-6")},
		"size":                      {"&after=9-2&limit=9", scripted{seqs: []uint64{3, 4}, payload: large}, record("3", `,"payload":`+large) + more("9-3")},
		"failure":                   {"", scripted{seqs: []uint64{3, 0}}, two + record("3", "") + `{"kind":"error","error":"` + storeFailure + `"}`},
		"expiry":                    {"", scripted{}, `{"kind":"error","error":"the transcript expired or was lost during the export"}`},
		"last page": {
			"&after=9-6&limit=3", scripted{seqs: []uint64{7}}, record("7", "") + end[:len(end)-1] + `,"previous":"9-3"}`,
		},
		"after a short first page": {
			"&after=9-6&limit=4", scripted{seqs: []uint64{7}}, record("7", "") + end[:len(end)-1] + `,"previous":"9-0"}`,
		},
		"indented JSON": {
			"&after=9-6", scripted{seqs: []uint64{7}, payload: "[\n9007199254740993, \"<\"]"}, record("7", `,"payload":[9007199254740993,"<"]`) + end,
		},
		"not UTF-8": {"&after=9-6", scripted{seqs: []uint64{7}, payload: "\"\xff\""}, record("7", `,"payload_base64":"Iv8i"`) + end},
	} {
		start, rest, _ := strings.Cut(get(t, &tt.store, "transcript?session_id=s"+tt.query).Body.String(), "\n")
		if !strings.Contains(start, `"session_id":"s","epoch":"9","records":5,"trimmed":2`) || rest != tt.want+"\n" {
			t.Errorf("%s: got\n%s\n%.900s\nwant\n%.900s", name, start, rest, tt.want)
		}
	}
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	for path, want := range map[string]int{
		"transcript": 400, "transcript?session_id=s&key=00": 400, "transcript?key=00": 400, "transcript?session_id=s&after=1": 400,
		"transcript?session_id=s&session_id=t": 400, "transcript?session_id=s&limit=0": 400, "sessions?limit=201": 400, "sessions?colour=red": 400,
		"transcript?session_id=s&after=8-1": 404, "transcript?session_id=s&after=9-8": 409,
	} {
		if w := get(t, &scripted{}, path); w.Code != want {
			t.Errorf("%s: got %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
	if w := get(t, nil, "sessions"); w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), "disabled") {
		t.Errorf("without WebSockets: got %d %s", w.Code, w.Body)
	}
}

func TestMergeEndsAtTheLowestCursor(t *testing.T) {
	got := merge([]SessionPage{{Sessions: []session{{Key: "a"}, {Key: "d"}}}, {Sessions: []session{{Key: "b"}}, NextCursor: "c"}}, 5)
	if len(got.Sessions) != 2 || got.NextCursor != "c" {
		t.Errorf("got %+v, want a and b, and the cursor c", got)
	}
}
