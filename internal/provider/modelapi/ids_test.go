package modelapi

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"
)

func TestNamedState(t *testing.T) {
	for _, tt := range []struct{ url, body, want string }{
		{"/v1/responses", `{"input":"a \\\" b\\","previous_response_id" : "resp_1"}`, "resp_1"},
		{"/v1/responses", `{"previous_response_id":null,"input":"\"file_id\":\"file-1\""}`, ""},
		{"/v1/responses", `{"conversation":"conv_1"}`, "conv_1"},
		{"/v1/responses", `{"conversation":{"id":"conv_1"},"input":[{"id":"msg_1","type":"message"}]}`, "conv_1"},
		{"/v1/responses", `{"input":[{"id":"rs_1","type":"item_reference"},{"type":"item_reference","id":"msg_2"}]}`, "rs1"},
		{"/v1/responses", `{"input":[{"id":"fc_1","type":"item_reference"},{"type":"item_reference","id":"msg_2"}]}`, "fc_1 msg_2"},
		{"/v1/responses", `{"tools":[{"vector_store_ids":["vs_1","vs_2"]},{"container":"cntr_1"}]}`, "vs_1 vs_2 cntr_1"},
		{"/v1/responses", `{"tools":[{"properties":{"file_id":{"type":"string"}},"required":["file_id"]}]}`, ""},
		{"/v1/messages", `{"messages":[{"content":[{"source":{"file_id":"file_1"}},{"file_id":"file_1"}]}]}`, "file_1"},
		{"/v1/batches", `{"input_file_id":"file-1"}`, "file-1"},
		{"/v1/responses/resp_1/cancel?x=/files/y", "", "resp_1"},
		{"/v1/responses/input_tokens", "", ""},
		{"/v1/vector_stores/vs_1/files/file-1", "", "vs_1 file-1"},
		{"/v1/fine_tuning/jobs/ftjob-1", "", "ftjob-1"},
		{"/v1/messages/batches/msgbatch_1/results", "", "msgbatch_1"},
		{"/v1beta/batches/abc:cancel", "", "abc"},
		{"/v1beta/models/x:generateContent", `{"cachedContent":"cachedContents/a","b":{"fileUri":"https://h/v1beta/files/b"}}`, "a b"},
		{"/v1beta/models/x:generateContent", `{"fileUri":"https://h/watch"}`, ""},
		{"/v1/files", `--b` + "\r\n" + `{"file_id":"file-1"}`, ""},
		{"/v1/responses", `{"previous_response_id":"resp_`, ""},
		{"/upload/v1beta/files?upload_id=a-1&upload_protocol=resumable", "bytes", "a-1"},
		{"/v1beta/models/x:generateContent", `{"fileSearchStoreNames":["fileSearchStores/a"],"thoughtSignature":"b"}`, "a"},
		{"/v1/responses", `{"input":[{"id":"rs_1","type":"reasoning"},{"encrypted_content":"a+b\u002Bc\/d"}]}`, "abcd rs1"},
		{"/v1/responses", `{"input":[{"encrypted_content":"a"},{"file_id":"file-1"}]}`, "file-1"},
		{"/v1/responses", `{"input":[{"encrypted_content":"","type":"reasoning"}]}`, ""},
		{"/v1/messages?beta=true", `{"a":[{"signature":"a","thinking":"x","type":"thinking"},{"input":{"signature":"f()"}}]}`, "a"},
		{"/v1/chat/completions", `{"a":[{"id":"rs_1"}]}`, ""},
	} {
		ids, marks := NamedState(tt.url, []byte(tt.body))
		if got := strings.Join(append(ids, marks...), " "); got != tt.want {
			t.Errorf("%s %s: got %q, want %q", tt.url, tt.body, got, tt.want)
		}
	}
}

func TestCallWithoutIDsAllocatesNothing(t *testing.T) {
	body := []byte(`{"model":"x","messages":[{"role":"tool","tool_call_id":"call_1","content":[{"type":"text","text":"hi"}]}]}`)
	resp := &http.Response{StatusCode: http.StatusOK}
	allocations := testing.AllocsPerRun(10, func() {
		NamedState("/v1/chat/completions", body)
		WatchState(resp, "/v1/chat/completions", true, nil)
	})
	if allocations != 0 {
		t.Errorf("got %v allocations, want 0", allocations)
	}
}

type foundState []string

func (f *foundState) FoundID(id string)        { *f = append(*f, id) }
func (f *foundState) FoundContent(mark string) { *f = append(*f, mark) }

func TestContentHasTheSameMarkInAStreamAndInTheNextRequest(t *testing.T) {
	signature := strings.Repeat("Ab+/9", 1000)
	stream := io.MultiReader(strings.NewReader("event: a\ndata: {\"text\":\"hi\"}\n\n"),
		strings.NewReader("event: b\ndata: {\"signature\":\""+signature+"\"}\n\n"))
	resp, found := watched("/v1/messages", http.Header{"Content-Type": {"text/event-stream"}}, stream)
	_, _ = io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	escaped := strings.ReplaceAll(signature, "/", `\/`)
	_, marks := NamedState("/v1/messages", []byte(`{"type":"thinking","signature":"`+escaped+`"}`))
	if len(marks) != 1 || !slices.Equal(marks, *found) {
		t.Errorf("the response has the marks %q, and the request %q", *found, marks)
	}
}

func watched(path string, h http.Header, body io.Reader) (*http.Response, *foundState) {
	var ids foundState
	resp := &http.Response{StatusCode: http.StatusOK, Header: h, Body: io.NopCloser(body)}
	WatchState(resp, path, true, &ids)
	return resp, &ids
}

func TestIssuedIDs(t *testing.T) {
	for _, tt := range []struct{ path, body, want string }{
		{"/v1/responses", `{"id": "resp_1","output":[{"id":"msg_1","text":"\"id\":\"resp_2\" \\"}],"container_id":"cntr_1"}`, "resp_1 cntr_1"},
		{"/v1/responses", ": a \"\n\ndata: {\"response\":{\"id\":\"resp_1\"}}\n\ndata: {\"id\":\"resp_1\"}\n\n", "resp_1"},
		{"/v1/batches/batch_1", `{"id":"batch_1","output_file_id":"file-1","error_file_id":"file-2"}`, "batch_1 file-1 file-2"},
		{"/upload/v1beta/files", `{"file":{"name":"files/abc"}}`, "abc"},
		{"/v1beta/models/x:batchGenerateContent", `{"name":"batches/abc"}`, "abc"},
		{"/v1/responses", `{"id":"resp_` + strings.Repeat("x", maxIDBytes) + `"}`, ""},
		{"/v1/files/file-1/content", `{"id":"resp_1"}`, ""},
		{"/v1/chat/completions", `{"id":"resp_1"}`, ""},
		{"/v1/responses", `{"output":[{"id":"rs_1","encrypted_content":"a=="}]}`, "rs1 a"},
		{"/v1/messages", `{"id":"resp_1","content":[{"signature":"a"},{"signature":""}]}`, "a"},
		{"/api/conversations", `{"id":"42"}`, ""},
	} {
		resp, ids := watched(tt.path, http.Header{"Content-Type": {"application/json"}}, iotest.OneByteReader(strings.NewReader(tt.body)))
		body, err := io.ReadAll(resp.Body)
		if got := strings.Join(*ids, " "); got != tt.want || string(body) != tt.body || err != nil {
			t.Errorf("%s %s: got %q and %v, want %q", tt.path, body, got, err, tt.want)
		}
	}
}

func TestIDOfCompressedStreamIsFoundBeforeItsEventIsReturned(t *testing.T) {
	type compressor interface {
		io.Writer
		Flush() error
	}
	var wire bytes.Buffer
	zstdWriter, _ := zstd.NewWriter(&wire, zstd.WithEncoderConcurrency(1))
	for coding, w := range map[string]compressor{
		"gzip": gzip.NewWriter(&wire), "deflate": zlib.NewWriter(&wire), "br": brotli.NewWriter(&wire), "zstd": zstdWriter,
	} {
		resp, ids := watched("/v1/responses", http.Header{"Content-Type": {"text/event-stream"}, "Content-Encoding": {coding}}, &wire)
		for _, id := range []string{"resp_1", "file-2"} {
			_, _ = io.WriteString(w, `data: {"id":"`+id+"\"}\n\n")
			_ = w.Flush()
			sent := slices.Clone(wire.Bytes())
			got := make([]byte, len(sent))
			_, _ = resp.Body.Read(got)
			if !slices.Contains(*ids, id) || !bytes.Equal(got, sent) {
				t.Errorf("%s: found %q, want %s and unchanged bytes", coding, *ids, id)
			}
		}
		_ = resp.Body.Close()
	}
}
