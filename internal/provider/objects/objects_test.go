package objects

import (
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func operation(request string) Operation {
	method, path, _ := strings.Cut(request, " ")
	return OperationOf(method, path)
}

func TestOnlyKnownOperationsAreAllowed(t *testing.T) {
	for want, requests := range map[Action][]string{
		Manage: {
			"DELETE /v1/organization/projects/p/api_keys/k", "POST /v1/organization/completions", "GET /v1/organization/files",
			"DELETE /v1/models/ft:m", "POST /v1/realtime/client_secrets", "POST /v1/evals", "GET /v1/%66iles", "GET /v1/files;x",
			"DELETE /v1/files", "HEAD /v1/files", "POST /api/pull", "GET /v1beta/models/m/%6fperations/o", "POST /v1/new", "POST /", "GET /slots",
		},
		Run: {
			"POST /embeddings", "GET /v1/models/org/m", "POST /v1/responses/compact", "POST /api/chat", "POST /model/a.b%3A0/converse",
			"POST /v1/projects/p/locations/l/publishers/google/models/m:generateContent", "GET /v1/realtime?model=m",
			"GET ", "HEAD /", "GET /api/ps", "GET /api/status",
		},
		Create: {"POST /openai/deployments/d/chat/completions", "POST /v1/messages?beta=true", "POST /upload/v1beta/files"},
		List:   {"GET /v1//files/", "GET /v1/chat/completions", "GET /v1/messages/batches"},
		Use:    {"GET /v1/files/f/content", "POST /v1beta/batches/b:cancel", "GET /v1beta/models/m/operations/o"},
	} {
		for _, request := range requests {
			if got := operation(request).Action; got != want {
				t.Errorf("%s: got the action %d, want %d", request, got, want)
			}
		}
	}
}

func TestReadFindsEachObjectOrFails(t *testing.T) {
	const part = "--b\r\nContent-Disposition: form-data; name="
	for _, tt := range []struct{ query, body, want string }{
		{"", `{"previous\u005fresponse_id":"\u0061","Previous_Response_ID":"b"}`, "responses/a responses/b"},
		{"", `{"conversation":{"id":"c"},"tools":[{"container":{"type":"auto","file_ids":["f"]}}]}`, "conversations/c files/f"},
		{"", `{"input":[{"id":"a"},{"id":"b","type":"reasoning","content":[]},{"id":"c","content":"Hi"}]}`, "items/a items/b"},
		{"", `{"new_id":"vs_1","custom_id":"file-1","metadata":{"file_id":"f"}}`, "vector_stores/vs_1"},
		{"", `{"prompt":{"variables":{"metadata":{"file_id":"a"},"variables":{"file_id":"b"},"conversation":"Hi"}}}`, "files/a files/b"},
		{"", `{"messages":[{"content":[{"input":{"file_id":"a"}},{"source":{"file_id":"b"}}]}]}`, "files/b"},
		{"", `{"cachedContent":"cachedContents/c","fileUri":"https://video.test/v","file_uri":"files/f"}`, "cachedContents/c files/f"},
		{"", `{"fileUri":"files/a?/v1/files/b"}`, "files/a?/v1/files/b"},
		{"", `{"tools":[{"type":"mcp","headers":{"conversation_id":"c"}}],"chat_template_kwargs":{"assistant":"Al"}}`, ""},
		{"", `{"content":[{"toolUse":{"input":{"file_id":"a"}}},{"toolResult":{"content":[{"json":{"container":"b"}}]}}]}`, ""},
		{"", `{"messages":[{"id":"resp_1","content":[{"id":"chatcmpl-tool-1"},{"id":"file_search_0"},{"file":{"id":"f"}}]}]}`, "files/f"},
		{"", `{"contents":[{"parts":[{"functionCall":{"id":"batch_edit-1"}}]}],"new_id":"chatcmpl-tool-1"}`, ""},
		{"upload_id=u&cached_content=c", "", "cachedContents/c upload_sessions/u"},
		{"", part + "\"image[file_id]\"\r\n\r\nf\r\n--b--", "files/f"},
		{"", part + "file; filename=x\r\n\r\n{}\n{\"file_id\":\"f\"}\r\n" + part + "purpose\r\n\r\nbatch\r\n--b--", "files/f"},
		{"", `{'file_id':'f'}`, "error"},
		{"", "\ufeff{}", "error"},
		{"", `{"a":[`, "error"},
		{"$httpMethod=GET", "", "error"},
	} {
		r, err := Read(operation("POST /v1/responses"), tt.query, "multipart/form-data; boundary=b", []byte(tt.body))
		var got []string
		for ref, needed := range r.Refs {
			if needed {
				got = append(got, ref.Kind+"/"+ref.ID)
			}
		}
		if err != nil {
			got = append(got, "error")
		}
		if slices.Sort(got); strings.Join(got, " ") != tt.want {
			t.Errorf("%s %s: got %q (%v), want %s", tt.query, tt.body, got, err, tt.want)
		}
	}
}

func TestWatchIgnoresIDsThatAClientHasChosen(t *testing.T) {
	for _, tt := range []struct{ request, body, want string }{
		{"POST /responses", `data: {"response":{"metadata":{"id":"x"},"text":"\\\"}","id":"r","output":[{"id":"i"}]}}`, "responses/r items/i"},
		{"GET /files/f/content", `{"id":"x"}`, "files/f"},
		{"GET /files/f?alt=media", `{"id":"x"}`, "files/f"},
		{"GET /conversations/c/items/x", `{"id":"x"}`, "conversations/c"},
		{"POST /batches", `{"id":"b","name":"x","output_file_id":"f"}`, "batches/b files/f"},
		{"POST /messages", `{"id":"m","content":[{"input":{"file_id":"x"}}],"container":{"id":"c"}}`, "containers/c"},
		{"POST /responses", `{"output":[{"environment":{"container_id":"c"}},{"results":[{"file_id":"f"}]}]}`, "containers/c files/f"},
		{"POST /responses", `{"prompt":{"file_id":"x"},"output":[{"action":{"env":{"file_id":"x"}},"arguments":{"file_id":"x"}}]}`, ""},
		{"POST /messages", `{"content_block":{"content":{"content":[{"file_id":"f"}]}}}`, "files/f"},
		{"POST /cachedContents", `{"name":"cachedContents\/c"}`, "cachedContents/c"},
	} {
		resp := &http.Response{StatusCode: 200, Body: io.NopCloser(iotest.OneByteReader(strings.NewReader(tt.body)))}
		var got []string
		Watch(operation(tt.request), resp, func(ref Ref) { got = append(got, ref.Kind+"/"+ref.ID) })
		if io.Copy(io.Discard, resp.Body); strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, want %s", tt.request, got, tt.want)
		}
	}
}

func TestFilteredPageNamesNoOtherObject(t *testing.T) {
	p, err := ParsePage(files, []byte(`{"data":[{"id":"x"},{"id":"a"},{"id":"b"}],"first_id":"x","last_id":"b","has_more":false,"new":"x"}`))
	if err != nil {
		t.Fatal(err)
	}
	got := p.Filter(url.Values{"limit": {"1"}}, func(ref Ref) bool { return ref.ID != "x" }, func(Ref) {})
	if want := `{"data":[{"id":"a"}],"first_id":"a","has_more":true,"last_id":"a"}`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
