package llm

import (
	"bytes"
	"compress/gzip"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

const chatURL = "https://api.test/v1/chat/completions"

func TestEstimate(t *testing.T) {
	text, blob := strings.Repeat("word ", 80), strings.Repeat("QUJD", 50_000)
	for _, c := range []struct {
		name, body string
		want       Request
	}{
		{"chat", `{"model":"m","max_tokens":50,"temperature":1,"messages":[{"role":"user","content":"` + text + `"}]}`, Request{Model: "m", Input: 103, MaxOutput: 50}},
		{"several choices", `{"n":3,"max_completion_tokens":50,"prompt":"` + text + `"}`, Request{Input: 100, MaxOutput: 150}},
		{"responses", `{"model":"m","input":"` + text + `","max_output_tokens":7}`, Request{Model: "m", Input: 100, MaxOutput: 7}},
		{"token numbers", `{"input":[1,2,3]}`, Request{Input: 3}},
		{"nested names are no parameters", `{"tools":[{"model":"abcd","max_tokens":900}]}`, Request{Input: 4}},
		{"data URL", `{"input":[{"url":"data:image/png;base64,` + blob + `"}]}`, Request{Input: 1001}},
		{"base64 block", `{"messages":[{"data":"` + blob + `"}]}`, Request{Input: 1001}},
		{"Ollama's image", `{"images":["` + blob + `=="]}`, Request{Input: 1000}},
		{"escaped base64 under any name", `{"input":[{"result":"\/9j\u002B\u002B` + blob + `\n"}]}`, Request{Input: 1001}},
		{"base64 that the model reads", `{"prompt":"` + blob + `"}`, Request{Input: 50_000}},
		{"escaped Chinese", `{"system":"` + strings.Repeat(`\u4e2d`, 2000) + `"}`, Request{Input: 3000}},
		{"llama.cpp", `{"n_predict":9,"n_cmpl":2}`, Request{Input: 1, MaxOutput: 18}},
		{"SGLang", `{"sampling_params":{"max_new_tokens":9}}`, Request{Input: 1, MaxOutput: 9}},
		{"unreadable", "\ufeff" + blob, Request{Input: 1000}},
		{"text document", `{"messages":[{"data":"` + strings.Repeat(text, 20) + `"}]}`, Request{Input: 2001}},
		{"huge limit", `{"max_tokens":1e999}`, Request{Input: 1, MaxOutput: maxOutput}},
		{"negative limit", `{"max_tokens":-1,"n":null}`, Request{Input: 1}},
		{"Gemini", `{"generationConfig":{"maxOutputTokens":40,"candidateCount":2},"contents":[{"text":"` + text + `"}]}`, Request{Input: 101, MaxOutput: 80}},
		{"Gemini in snake case", `{"generation_config":{"max_output_tokens":40},"tools":{"maxOutputTokens":900}}`, Request{Input: 2, MaxOutput: 40}},
		{"Gemini image", `{"contents":[{"inlineData":{"data":"` + blob + `"}}]}`, Request{Input: 1002}},
		{"empty", ``, Request{Input: 1}},
		{"form", "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\nm\r\n--b--", Request{Model: "m", Input: 16}},
		{"array", `["a"]`, Request{Input: 2}},
		{"escapes and spaces", ` { "input" : "\"}\\\"\\" , "max_tokens" : 5e1 , "model":"m" } `, Request{Model: "m", Input: 3, MaxOutput: 50}},
		{"unclosed", `{"model":"m"`, Request{Input: 4}},
		{"cut off", `{"model":"m","input":"a`, Request{Input: 6}},
	} {
		if got := Estimate("POST", chatURL, []byte(c.body)); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestCallsThatDoNotRunAModelUseNoTokens(t *testing.T) {
	for call := range strings.SplitSeq(`GET /v1/batches/b, GET /v1/responses/r, GET /v1/chat/completions, GET /v1/models, DELETE /v1/responses/r,
		PATCH /v1beta/cachedContents/c, POST /v1/batches, POST /v1/batches/b/cancel, POST /v1/responses/r/cancel, POST /v1/chat/completions/c,
		POST /v1/responses/input_tokens, POST /v1/files, POST /v1/uploads/u/parts, POST /v1/fine_tuning/jobs, POST /v1/threads/t/messages,
		POST /v1/threads/t/runs/r, POST /v1/vector_stores/v/search, POST /v1/conversations/c/items, POST /v1/messages/batches,
		POST /v1/messages/count_tokens?beta=true, POST /v1/sessions/s, POST /v1beta/models/g:countTokens, POST /v1beta/cachedContents,
		POST /v1beta/models/g:batchGenerateContent, POST /v1beta/batches/b:cancel, POST /upload/v1beta/files, POST /v1beta/files:register,
		POST /v1/publishers/anthropic/models/count-tokens:rawPredict, POST /gateway/acme/openai/batches/, POST /tokenize`, ",") {
		method, path, _ := strings.Cut(strings.TrimSpace(call), " ")
		if got := Estimate(method, "https://api.test"+path, []byte(`{"model":"m","input":"text"}`)); got != (Request{}) {
			t.Errorf("%s %s: got %+v", method, path, got)
		}
	}
}

func TestCallsThatRunAModelUseItsTokens(t *testing.T) {
	for path, model := range map[string]string{
		"/v1/responses": "m", "/v1/responses/compact": "m", "/v1/messages?beta=true": "m", "/v1/threads/t/runs": "m",
		"/v1/completions/": "m", "": "m", "/infer": "m", "/api/generate": "m", "/agents/files/v1/chat/completions": "m",
		"/v1/chat/completions?next=/cancel": "m",

		"/v1beta/models/flash:generateContent":                                     "flash",
		"/v1beta/models/flash:streamGenerateContent?alt=sse":                       "flash",
		"/v1/projects/p/locations/l/publishers/anthropic/models/opus@1:rawPredict": "opus@1",
		"/openai/deployments/prod/chat/completions?api-version=1":                  "prod",
		"/model/nova-v1:0/converse":                                                "nova-v1:0",
	} {
		if got := Estimate("POST", "https://api.test"+path, []byte(`{"model":"m","input":"text"}`)); got != (Request{Model: model, Flex: false, Input: 1, MaxOutput: 0}) {
			t.Errorf("%s: got %+v, want the model %s", path, got, model)
		}
	}
}

func TestEndpointsWithoutOutput(t *testing.T) {
	for path, want := range map[string]Request{"/v1/embeddings": {Model: "m", Input: 1, MaxOutput: 1}, "/api/show": {Model: "m"}} {
		if got := Estimate("POST", path, []byte(`{"model":"m","input":"text"}`)); got != want {
			t.Errorf("%s: got %+v, want %+v", path, got, want)
		}
	}
}

func TestCachedTokensArePartOfTheInput(t *testing.T) {
	for _, body := range []string{
		llamaResult, `{"prompt_eval_count":5,"prompt_eval_cached_count":4}`, `{"usage":{"total_input_tokens":5,"total_cached_tokens":4}}`,
	} {
		r := NewInspector(nil, true)
		r.Add([]byte(body), true)
		u, _ := r.Usage()
		if cached, stated := r.CacheHits(); cached != 4 || !stated || u.Input != 5 {
			t.Errorf("%s: got %v cached tokens of %v", body, cached, u.Input)
		}
	}
}

func TestOutputWithoutUsageIsEstimatedByItsText(t *testing.T) {
	text := strings.Repeat("the ", 10_000)
	for name, c := range map[string]struct {
		body string
		want int
	}{
		"short":      {`{"text":"` + text[:400] + `"}`, 101},
		"long":       {`{"list":[{"text":"` + text + `"}]}`, 10_002},
		"array":      {`[{"text":"` + text + `"},{"text":"` + text + `"}]`, 20_002},
		"plain text": {text, 10_000},
		"image":      {`{"data":["data:image/png;base64,` + strings.Repeat("QUJD", 100_000) + `"]}`, 1001},
		"numbers":    {`{"data":[` + strings.Repeat("0.5,", 10_000) + `1]}`, 1},
		"audio":      {strings.Repeat("\x00\x01", 10_000), 0},
	} {
		for _, size := range []int{100, len(c.body)} {
			r := NewInspector(nil, true)
			for piece := range slices.Chunk([]byte(c.body), size) {
				r.Add(piece, false)
			}
			if r.Add(nil, true); r.EstimatedOutput() != c.want {
				t.Errorf("%s in pieces of %d: got %d, want %d", name, size, r.EstimatedOutput(), c.want)
			}
		}
	}
}

const llamaResult = `{"content":"a","timings":{"cache_n":4,"prompt_n":1,"prompt_ms":111.185,"predicted_n":2},"completion_probabilities":[{}]}`

var responses = []struct {
	name, body string
	want       Usage
	found      bool
}{
	{"OpenAI chat", `{"choices":[], "usage": {
		"prompt_tokens": 13, "completion_tokens": 5, "total_tokens": 18, "prompt_tokens_details": {"cached_tokens": 4}}}`, Usage{13, 5}, true},
	{"OpenAI embeddings", `{"data":[],"usage":{"prompt_tokens":8,"total_tokens":8}}`, Usage{8, 0}, true},
	{"OpenAI stream", "data: {\"usage\":null}\n\ndata: {\"choices\":[],\"usage\":{\"prompt_tokens\":9,\"completion_tokens\":2}}\n\ndata: [DONE]\n\n", Usage{9, 2}, true},
	{"OpenAI stream without include_usage", "data: {\"choices\":[{\"delta\":{\"content\":\"usage\"}}]}\n\ndata: [DONE]\n\n", Usage{}, false},
	{"OpenAI responses stream", "event: response.completed\n" + `data: {"response":{"usage":{"input_tokens":7,"output_tokens":3}}}`, Usage{7, 3}, true},
	{"Anthropic", `{"usage":{"input_tokens":10,"cache_creation_input_tokens":20,"cache_read_input_tokens":900,"output_tokens":4}}`, Usage{30, 4}, true},
	{"Anthropic stream", `data: {"type":"message_start","message":{"usage":{"input_tokens":25,"output_tokens":1}}}` + "\n\n" +
		`data: {"type":"message_delta","usage":{"output_tokens":9}}` + "\n\n" +
		`data: {"type":"message_delta","usage":{"input_tokens":null,"output_tokens":15}}`, Usage{25, 15}, true},
	{"Gemini stream", `data: {"usageMetadata": {"promptTokenCount": 6,"totalTokenCount": 6}}` + "\r\n\r\n" +
		`data: {"usageMetadata": {"promptTokenCount": 6,"candidatesTokenCount": 4,"thoughtsTokenCount": 30}}`, Usage{6, 34}, true},
	{"Gemini interactions", `{"usage":{"total_input_tokens":6,"total_output_tokens":4,"total_thought_tokens":30}}`, Usage{6, 34}, true},
	{"a similar name", `{"usageMeta":{"promptTokenCount":6},"usages":{"input_tokens":6}}`, Usage{}, false},
	{"usage in generated text", `{"content":"\"usage\":{\"input_tokens\":999}"}`, Usage{}, false},
	{"usage in a tool call", `{"content":[{"input":{"usage":{"input_tokens":999}}}],"usage":{"input_tokens":1,"output_tokens":2}}`, Usage{1, 2}, true},
	{"after an endless object", `{"usage":{"a":"{` + strings.Repeat(" ", maxUsageBytes) + `"},"usage":{"input_tokens":1}}`, Usage{1, 0}, true},
	{"nested counts", `{"usage":{"parts":[{"input_tokens":9},{"output_tokens":9}],"input_tokens":1,"tier":"a, {b"}}`, Usage{1, 0}, true},
	{"Anthropic's iterations", `{"usage":{"input_tokens":23,"iterations":[` +
		strings.Repeat(`{"cache_creation":{"a":1},"cache_creation_input_tokens":1,"input_tokens":9,"output_tokens":2,"type":"compaction"},`, 100) +
		`{"input_tokens":23,"output_tokens":5}],"other":{"input_tokens":7},"output_tokens":5}}`, Usage{1023, 205}, true},
	{"reasoning only in the total", `{"usage":{"prompt_tokens":20,"completion_tokens":30,"total_tokens":2050}}`, Usage{20, 2030}, true},
	{"only a total", `{"usage":{"total_tokens":8}}`, Usage{8, 0}, true},
	{"a total with the cache", `{"usage":{"inputTokens":1,"outputTokens":2,"cacheReadInputTokens":90,"totalTokens":93}}`, Usage{1, 2}, true},
	{"Gemini's tools", `{"usageMetadata":{"promptTokenCount":6,"responseTokenCount":4,"toolUsePromptTokenCount":90,"totalTokenCount":100}}`, Usage{96, 4}, true},
	{"llama.cpp", llamaResult, Usage{5, 2}, true},
	{"llama.cpp with two prompts", "[" + llamaResult + "," + llamaResult + "]", Usage{10, 4}, true},
	{"llama.cpp's stream", data(`{"content":"a"}`, llamaResult, llamaResult), Usage{5, 2}, true},
	{"llama.cpp's stream of three completions", strings.Repeat(data(`{"content":"a"}`, `{"content":"b"}`, llamaResult), 3), Usage{}, false},
	{"usage before timings", `{"usage":{"prompt_tokens":5,"completion_tokens":8},"timings":{"predicted_n":2}}`, Usage{5, 8}, true},
	{"SGLang", `{"text":"a","meta_info":{"finish_reason":{"type":"stop"},"prompt_tokens":5,"completion_tokens":2}}`, Usage{5, 2}, true},
	{"TGI's stream", data(`{"details":{"generated_tokens":2,"seed":null,"input_length":5}}`), Usage{5, 2}, true},
	{"both formats", `{"usage":{"input_tokens":1,"cache_creation_input_tokens":2,"prompt_tokens":3}}`, Usage{3, 0}, true},
	{"implausible counts", `{"usage":{"input_tokens":-1,"output_tokens":1e30}}`, Usage{}, false},
	{"another meaning", `{"usage":{"input_tokens":"many"}}`, Usage{}, false},
}

// read passes src through a Reader and checks that its bytes are want.
func read(t *testing.T, src io.Reader, want []byte, coding string) (Usage, bool) {
	t.Helper()
	r := NewReader(io.NopCloser(src), http.Header{"Content-Encoding": {coding}}, true)
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) || !r.Ended() {
		t.Fatalf("the body was changed or not read to its end: %v", err)
	}
	return r.Usage()
}

func gzipped(body []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(body) // a Buffer does not fail
	_ = w.Close()
	return b.Bytes()
}

func TestUsageIsFoundInAnyFraming(t *testing.T) {
	for _, c := range responses {
		for coding, body := range map[string][]byte{"identity": []byte(c.body), "gzip": gzipped([]byte(c.body))} {
			for _, src := range []io.Reader{bytes.NewReader(body), iotest.OneByteReader(bytes.NewReader(body))} {
				if got, found := read(t, src, body, coding); got != c.want || found != c.found {
					t.Errorf("%s, %s: got %+v, %t, want %+v, %t", c.name, coding, got, found, c.want, c.found)
				}
			}
		}
	}
}

func TestBodyThatCannotBeDecodedHasNoUsage(t *testing.T) {
	whole := gzipped([]byte(responses[0].body))
	for coding, body := range map[string][]byte{"gzip": whole[:len(whole)-4], "compress": whole, "x-gzip": []byte(responses[0].body)} {
		if got, found := read(t, bytes.NewReader(body), body, coding); found {
			t.Errorf("%s: got %+v", coding, got)
		}
	}
}

func FuzzEstimate(f *testing.F) {
	f.Add([]byte(`{"model":"m","n":2,"max_tokens":5,"messages":[{"content":"hi","data":[1]}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		r := Estimate("POST", chatURL, body)
		if !(r.Input >= 1 && r.Input <= float64(len(body)+1) && r.MaxOutput >= 0 && r.MaxOutput <= maxOutput) {
			t.Errorf("got %+v for %d bytes", r, len(body))
		}
	})
}

func FuzzUsageReader(f *testing.F) {
	for _, c := range responses {
		f.Add([]byte(c.body[:min(len(c.body), maxEvent)]))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		whole, found := read(t, bytes.NewReader(body), body, "")
		if got, ok := read(t, iotest.OneByteReader(bytes.NewReader(body)), body, ""); got != whole || ok != found {
			t.Errorf("got %+v byte by byte and %+v at once", got, whole)
		}
		if sum := whole.Input + whole.Output; math.IsNaN(sum) || sum < 0 || sum > 5*maxTokens {
			t.Errorf("got %+v", whole)
		}
		read(t, bytes.NewReader(body), body, "gzip")
	})
}
