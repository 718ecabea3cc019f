package llm

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

const (
	chat, stopChunk = "/v1/chat/completions", `{"choices":[{"delta":{},"finish_reason":"stop"}]}`
	geminiStream    = "/v1beta/models/m:streamGenerateContent"
	geminiStop      = `{"candidates":[{"finishReason":"STOP"}]}`
	page            = "<!DOCTYPE html>\n<title>Sign in</title>"
)

var longText = `"` + strings.Repeat(`a \"error\": é\u00e9\\`, maxEvent/8) + `"`

// verdicts lists the bodies of 200s. want is a part of the failure, or "" for a success.
var verdicts = []struct{ name, url, kind, body, want string }{
	{"error after an ID", chat, plainJSON, `{"id":"c","error":{"message":"down"}}`, "down"},
	{"error after invalid UTF-8", chat, plainJSON, "{\"id\":\"\xff\",\"id\":1,\"error\":\"down\"}", "down"},
	{"error object", chat, plainJSON, `{"object":"error","message":"down"}`, "down"},
	{"error in a choice", chat, plainJSON, `{"choices":[{"message":{"content":"H"},"error":{"message":"down"}}]}`, "down"},
	{"finish reason", chat, plainJSON, `{"choices":[{"message":{"content":"H"},"finish_reason":"error"}]}`, "finish_reason"},
	{"after a long text", chat, plainJSON, `{"choices":[{"message":{"content":` + longText + `},"error":{"message":"down"}}]}`, "down"},
	{"after long arrays", "/v1/embeddings", plainJSON, `{"data":[` + strings.Repeat(`[1,"]"],`, maxEvent) + `[]],"error":"down"}`, "down"},
	{"in a long event", chat, sse, data(textChunk, `{"choices":[{"text":`+longText+`,"finish_reason":"error"}]}`), "finish_reason"},
	{"end of an array", geminiStream, plainJSON, "[" + geminiText + ",\n" + geminiLimit + "]", "RESOURCE_EXHAUSTED"},
	{"end of a long array", geminiStream, plainJSON, "[" + strings.Repeat(geminiText+",", 2000) + geminiLimit + "]", "RESOURCE_EXHAUSTED"},
	{"stream as JSON", chat, plainJSON, data(textChunk, `{"error":"down"}`), "down"},
	{"unknown endpoint", "/v1/ocr", plainJSON, `{"id":"c","error":"down"}`, "down"},
	{"nothing but an error", "/v1/files", plainJSON, `{"error":"down"}`, "down"},
	{"Bedrock exception", "/model/m/converse-stream", aws, frame("exception", "modelStreamErrorException", `{"message":"down"}`), "down"},

	{"HTML", chat, "text/html", page, "HTML: <!DOCTYPE html> <title>Sign in"},
	{"HTML as a stream", chat, sse, page, "HTML"},
	{"HTML for speech", "/v1/audio/speech", "text/html", page, "HTML"},
	{"text", chat, "text/plain", "upstream connect error", "not JSON: upstream connect error"},
	{"no body", chat, plainJSON, "", "empty"},
	{"only keep-alives", chat, plainJSON, "\n   \n", "empty"},
	{"only comments", chat, sse, ": OPENROUTER PROCESSING\n\n", "empty"},
	{"no choice", chat, plainJSON, `{"id":"c", "choices": [ ]}`, "no result"},
	{"another object", chat, plainJSON, `{"detail":"Not Found","data":null}`, "Not Found"},

	{"half a document", chat, plainJSON, `{"choices":[{"message":{"content":"H"}`, "broke off"},
	{"half an array", geminiStream, plainJSON, "[" + geminiText, "broke off"},
	{"half an event", "/generate_stream", sse, data(`{"token":"H"}`) + `data: {"tok`, "broke off"},
	{"chat without an end", chat, sse, data(roleChunk, textChunk), "broke off"},
	{"response without an end", "/v1/responses", sse, data(created), "broke off"},
	{"message without an end", "/v1/messages", sse, data(messageStart, blockStart, textDelta), "broke off"},
	{"Gemini without an end", geminiStream, sse, data(geminiText), "broke off"},
	{"Ollama without an end", "/api/generate", ndjson, `{"response":"done","done":false}` + "\n", "broke off"},
	{"Bedrock without an end", "/model/m/converse-stream", aws, frame("event", "messageStart", `{}`), "broke off"},

	{"null error", chat, plainJSON, `{"error": null,"choices":[{"error":null,"message":{"content":"error"}}]}`, ""},
	{"blank error", chat, plainJSON, `{"choices":[{}],"error":{"message":"","code":null}}`, ""},
	{"long text about errors", chat, plainJSON, `{"choices":[{"message":{"content":` + longText + `}}]}`, ""},
	{"tool input", "/v1/messages", plainJSON, `{"content":[{"input":{"error":"x","finish_reason":"error"}}]}`, ""},
	{"refusal", chat, plainJSON, `{"choices":[{"message":{"content":null},"finish_reason":"content_filter"}]}`, ""},
	{"background response", "/v1/responses", plainJSON, `{"id":"r","status":"queued","output":[]}`, ""},
	{"JSON as HTML", chat, "text/html", "\n" + `{"choices":[{}]}`, ""},
	{"stored object", "/v1/fine_tuning/jobs/j/cancel", plainJSON, `{"id":"j","error":{"message":"bad file"}}`, ""},
	{"no model", "/v1/vector_stores/v", plainJSON, "", ""},
	{"audio", "/v1/audio/speech", "audio/pcm", "{\x00\"error\"\xff[", ""},
	{"audio at any path", "/v1/text-to-speech/voice", "audio/pcm", "{\x00\x01", ""},
	{"image", "/model/m/invoke", "image/png", "\x89PNG\r\n", ""},
	{"transcript", "/v1/audio/transcriptions", "text/plain", "[Music] error", ""},
	{"silence", "/v1/audio/transcriptions", "text/plain", "\n", ""},
	{"vectors", "/embeddings", plainJSON, "[[0.5]]\n", ""},
	{"chat stream", chat, sse, data(roleChunk, textChunk, stopChunk), ""},
	{"chat stream with only DONE", chat, "text/plain", data(textChunk, "[DONE]"), ""},
	{"response stream", "/v1/responses", sse, data(created, `{"response":{`+manyTools+`},"type":"response.completed"}`), ""},
	{"message stream", "/v1/messages", sse, data(messageStart, textDelta, `{"type":"message_stop"}`), ""},
	{"Gemini stream", geminiStream, sse, data(geminiText, geminiStop), ""},
	{"Gemini array", geminiStream, plainJSON, "[" + geminiText + "\n,\n" + geminiStop + "\n]", ""},
	{"Ollama stream", "/api/generate", ndjson, `{"done":false}` + "\n" + `{"done":true}`, ""},
	{"Converse stream", "/model/m/converse-stream", aws, frame("event", "messageStart", `{}`) + frame("event", "messageStop", `{}`), ""},
	{"unknown stream", "/generate_stream", sse, data(`{"token":"Hi"}`), ""},
}

func TestVerdictIsTheSameInAnyPiecesAndCoding(t *testing.T) {
	for _, c := range verdicts {
		for _, coding := range codings[:2] {
			h, body := http.Header{"Content-Type": {c.kind}, "Content-Encoding": {coding}}, slices.Concat(encode(coding, c.body)...)
			r := NewReader(io.NopCloser(iotest.OneByteReader(bytes.NewReader(body))), h, true)
			_, _ = io.Copy(io.Discard, r)
			_ = r.Close()
			for _, got := range []string{r.Verdict(c.url), Judge(c.url, http.StatusOK, h, body)} {
				if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
					t.Errorf("%s, %s: got %q, want %q", c.name, coding, got, c.want)
				}
			}
		}
	}
}

func TestJudgeReadsTheStatusAndTheCoding(t *testing.T) {
	for status, want := range map[int]string{202: "", 204: "204: the response is empty", 500: "500: "} {
		if got := Judge(chat, status, nil, nil); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	body := gzipped([]byte(`{"choices":[{}]}`))
	if got := Judge(chat, 200, http.Header{"Content-Encoding": {"gzip"}}, body[:len(body)/2]); !strings.Contains(got, "cannot be decoded") {
		t.Errorf("half a compressed body: got %q", got)
	}
}

func TestOnlyAModelCallNeedsAModelsResult(t *testing.T) {
	for _, c := range []struct {
		url, request, response string
		failed                 bool
	}{
		{"/v3/mail.test/messages", "to=a", `{"id":"1","message":"Queued"}`, false},
		{"/scrape", `{"url":"https://a.test"}`, page, false},
		{"/scrape", `{"url":"https://a.test"}`, `{"error":"down"}`, true},
		{"/generate", `{"inputs":"a"}`, `{"generated_text":"H`, true},
		{"/v1/messages", `{"model":"m"}`, `{"id":"1","message":"Queued"}`, true},
		{"/v1/ocr", `{"model":"m"}`, page, true},
		{chat, `{}`, page, true},
	} {
		if got := NewCall(c.url, []byte(c.request)).Judge(http.StatusOK, nil, []byte(c.response)); (got != "") != c.failed {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestOutlineOfJSONIsJSON(t *testing.T) {
	text := rapid.Custom(func(t *rapid.T) string {
		return strings.Repeat(rapid.StringOfN(rapid.RuneFrom([]rune("a\"\\[]{}\x01é😀")), 0, 9, -1).Draw(t, "text"), rapid.IntRange(0, 400).Draw(t, "n"))
	})
	rapid.Check(t, func(t *rapid.T) {
		choice := map[string]any{"text": text.Draw(t, "output"), "list": []any{text.Draw(t, "element"), []any{}, map[string]any{"a": []int{1}}}}
		rest, _ := json.Marshal(map[string]any{"choices": []any{choice}, "error": "down"}, json.Deterministic(true), jsontext.WithIndent(" "))
		var o outline
		var out bytes.Buffer
		for piece := range slices.Chunk(rest, rapid.IntRange(1, 2000).Draw(t, "size")) {
			o.add(&out, piece)
		}
		if v := parseEvent(out.Bytes()); !v.whole || !o.whole() || string(v.Error) != `"down"` {
			t.Fatalf("got %s", &out)
		}
	})
}
