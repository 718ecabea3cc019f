package llmsim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
)

const (
	// EngineModel is the model that an Engine lists. It serves a call for any model.
	EngineModel = "simulated"
	// OutputToken is the text of each token that an Engine generates.
	OutputToken = "tok "

	lengthPrefix = "Tokens in the answer: "
)

// AskForTokens returns text for the end of a prompt. An Engine then generates n tokens, or max_tokens if that is less. A real balancer
// cannot know a response's length either. Without the text, an Engine generates max_tokens, or 16.
func AskForTokens(n int) string { return fmt.Sprint(lengthPrefix, n) }

// ServeHTTP serves vLLM's API.
func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	path, key := r.URL.Path, e.options.APIKey
	switch {
	case key != "" && strings.HasPrefix(path, "/v1/") && r.Header.Get("Authorization") != "Bearer "+key:
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprint(w, `{"error":"Unauthorized"}`)
	case path == "/v1/chat/completions", path == "/v1/completions":
		e.complete(w, r)
	case path == "/v1/models":
		fmt.Fprintf(w, `{"object":"list","data":[{"id":%q,"object":"model","owned_by":"vllm","max_model_len":%d}]}`,
			EngineModel, e.maxTokens())
	case path == "/metrics" && e.options.Metrics:
		e.writeMetrics(w)
	case path != "/health":
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"detail":"Not Found"}`)
	}
}

func (e *Engine) maxTokens() int { return e.cache.capacity * BlockTokens }

func (e *Engine) writeMetrics(w http.ResponseWriter) {
	const labels = `{engine="0",model_name="` + EngineModel + `"}`
	e.mu.Lock()
	running, waiting, pinned, totals := len(e.running), len(e.waiting), e.cache.pinned, e.totals
	e.mu.Unlock()
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	fmt.Fprintf(w, "vllm:num_requests_running%s %d.0\n", labels, running)
	fmt.Fprintf(w, "vllm:num_requests_waiting%s %d.0\n", labels, waiting)
	fmt.Fprintf(w, "vllm:kv_cache_usage_perc%s %f\n", labels, float64(pinned)/float64(e.cache.capacity))
	fmt.Fprintf(w, "vllm:request_success_total%s %d.0\n", labels, totals.Calls)
	fmt.Fprintf(w, "vllm:prefix_cache_queries_total%s %d.0\n", labels, totals.PromptTokens)
	fmt.Fprintf(w, "vllm:prefix_cache_hits_total%s %d.0\n", labels, totals.CachedTokens)
	fmt.Fprintf(w, `vllm:cache_config_info{block_size="%d",enable_prefix_caching="True",engine="0",num_gpu_blocks="%d"} 1.0`+"\n",
		BlockTokens, e.cache.capacity)
}

// engineRequest is a request for a completion or a chat completion.
type engineRequest struct {
	Model               string
	Tools, Prompt       json.RawMessage
	Messages            []struct{ Content json.RawMessage }
	MaxTokens           int `json:"max_tokens"`
	MaxCompletionTokens int `json:"max_completion_tokens"`
	Stream              bool
	StreamOptions       struct {
		IncludeUsage bool `json:"include_usage"`
	} `json:"stream_options"`
}

// text returns the whole prompt. Its strings keep their escapes.
func (r *engineRequest) text() []byte {
	parts := [][]byte{r.Tools, bytes.Trim(r.Prompt, `"`)}
	for _, m := range r.Messages {
		parts = append(parts, bytes.Trim(m.Content, `"`))
	}
	return bytes.Join(parts, nil)
}

func (r *engineRequest) outputTokens(prompt []byte) int {
	limit, asked := cmp.Or(r.MaxCompletionTokens, r.MaxTokens), 0
	if at := bytes.LastIndex(prompt, []byte(lengthPrefix)); at >= 0 {
		_, _ = fmt.Sscanf(string(prompt[at:]), lengthPrefix+"%d", &asked) // without a number, nothing is asked for
	}
	if asked > 0 && limit > 0 {
		return min(asked, limit)
	}
	return cmp.Or(asked, limit, 16)
}

func (e *Engine) complete(w http.ResponseWriter, r *http.Request) {
	var request engineRequest
	body, err := io.ReadAll(r.Body) // net/http detects a disconnect only after the body is read
	err = cmp.Or(err, json.Unmarshal(body, &request))
	prompt := request.text()
	input, output := promptTokens(prompt), request.outputTokens(prompt)
	if err == nil && (output < 1 || output > e.maxTokens()-input) {
		err = fmt.Errorf("the maximum context length is %d tokens, got %d of input and %d of output", e.maxTokens(), input, output)
	}
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, `{"error":{"message":%s,"type":"BadRequestError","param":null,"code":400}}`, quote(err.Error()))
		return
	}
	s := e.newSequence(r.Context(), prompt, output)
	e.submit(s)
	response := engineResponse{w: w, chat: r.URL.Path != "/v1/completions", call: Call{
		ID: "1", Model: request.Model, Stream: request.Stream, StreamUsage: request.StreamOptions.IncludeUsage,
	}}
	if request.Stream { // vLLM sends the headers before the call leaves its queue
		w.Header().Set("Content-Type", "text/event-stream; charset=utf-8")
		_ = http.NewResponseController(w).Flush() // a closed connection ends the request's context
	}
	for {
		select {
		case tokens, more := <-s.events:
			if !more {
				response.finish(s.output, e.usage(s))
				return
			}
			if request.Stream {
				response.write(response.choice(tokens, "null"), "null")
			}
		case <-r.Context().Done():
			return
		}
	}
}

func (e *Engine) usage(s *sequence) string {
	details := "null"
	if e.options.CachedTokens {
		details = fmt.Sprintf(`{"cached_tokens":%d}`, s.cached)
	}
	return fmt.Sprintf(`{"prompt_tokens":%d,"total_tokens":%d,"completion_tokens":%d,"prompt_tokens_details":%s}`,
		s.prompt, s.prompt+s.output, s.output, details)
}

// engineResponse writes a completion or a chat completion, streamed or not.
type engineResponse struct {
	w    http.ResponseWriter
	chat bool
	call Call
}

func (r *engineResponse) choice(tokens int, finishReason string) string {
	field := `"text":%q`
	switch {
	case r.chat && r.call.Stream:
		field = `"delta":{"content":%q}`
	case r.chat:
		field = `"message":{"role":"assistant","content":%q}`
	}
	return fmt.Sprintf(`{"index":0,`+field+`,"finish_reason":%s}`, strings.Repeat(OutputToken, tokens), finishReason)
}

// write sends the body, or one event of a stream.
func (r *engineResponse) write(choice, usage string) {
	object := "text_completion"
	switch {
	case r.chat && r.call.Stream:
		object = "chat.completion.chunk"
	case r.chat:
		object = "chat.completion"
	}
	text := openAIObject(&r.call, object, choice, usage)
	if !r.call.Stream {
		fmt.Fprint(r.w, text)
		return
	}
	fmt.Fprintf(r.w, "data: %s\n\n", text)
	_ = http.NewResponseController(r.w).Flush()
}

func (r *engineResponse) finish(tokens int, usage string) {
	if !r.call.Stream {
		r.write(r.choice(tokens, `"stop"`), usage)
		return
	}
	r.write(r.choice(0, `"stop"`), "null")
	if r.call.StreamUsage {
		r.write("", usage)
	}
	fmt.Fprint(r.w, "data: [DONE]\n\n")
}
