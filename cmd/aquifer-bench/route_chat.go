package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const (
	chatPath  = "/v1/chat/completions"
	routePath = "/via/openai" + chatPath // at a node
)

// chatHead takes the path, the host, further headers, the body's length and the API key. It has the headers of OpenAI's Python SDK,
// and ends with the API key, whose last digits setKey replaces.
const chatHead = "POST %s HTTP/1.1\r\nHost: %s\r\nAccept-Encoding: gzip, deflate\r\nConnection: keep-alive\r\n" +
	"Accept: application/json\r\nContent-Type: application/json\r\nUser-Agent: OpenAI/Python 2.8.1\r\nX-Stainless-Lang: python\r\n" +
	"X-Stainless-Package-Version: 2.8.1\r\nX-Stainless-OS: Linux\r\nX-Stainless-Arch: x64\r\nX-Stainless-Runtime: CPython\r\n" +
	"X-Stainless-Runtime-Version: 3.12.3\r\nX-Stainless-Async: false\r\nx-stainless-retry-count: 0\r\n" +
	"x-stainless-read-timeout: 600\r\n%sContent-Length: %d\r\nAuthorization: Bearer %s\r\n\r\n"

// firstAPIKey is as long as a project key of OpenAI.
var firstAPIKey = "sk-bench-" + strings.Repeat("0", 155)

// chatRequest is an HTTP/1.1 request whose API key and conversation can be changed in place.
type chatRequest struct {
	bytes        []byte
	key          []byte // the last digits of the key, within bytes
	conversation []byte // the digits of a conversationBody, within bytes; otherwise empty
}

func newChatRequest(host, path, body string, headers ...string) chatRequest {
	var lines strings.Builder
	for _, line := range headers {
		lines.WriteString(line + "\r\n")
	}
	request := append(fmt.Appendf(nil, chatHead, path, host, &lines, len(body), firstAPIKey), body...)
	end := len(request) - len(body) - len("\r\n\r\n")
	r := chatRequest{bytes: request, key: request[end-10 : end]}
	if _, digits, found := bytes.Cut(request, []byte(taskPrefix)); found {
		r.conversation = digits[:10]
	}
	return r
}

func (r chatRequest) setKey(n int) { putDigits(r.key, int64(n)) }

// routeCaller repeats one request on one connection, and checks each response.
type routeCaller struct {
	conn
	request   chatRequest
	want      []byte // the response's body
	reencoded bool   // the body need only contain want
}

func (c *routeCaller) call(ctx context.Context) error {
	got, err := c.exchange(ctx, c.request.bytes)
	if err != nil {
		return err
	}
	intact := bytes.Equal(got.body, c.want) || c.reencoded && bytes.Contains(got.body, c.want)
	if got.status() != http.StatusOK || !intact {
		return fmt.Errorf("got %s: %.400s", got.start, got.body)
	}
	return nil
}

// putDigits fills dst with the last decimal digits of n.
func putDigits(dst []byte, n int64) {
	for i := len(dst) - 1; i >= 0; i-- {
		dst[i], n = '0'+byte(n%10), n/10
	}
}

// chatBody returns an agent's request of exactly size bytes, at least 1,000. Most of it is the conversation, and up to a fifth defines
// tools. The Python SDK puts the model after the messages, so a proxy that needs it must scan them.
func chatBody(size int, stream bool) string {
	const (
		tool = `{"type":"function","function":{"name":"tool_%d","description":"%s","parameters":{"type":"object",` +
			`"properties":{"path":{"type":"string"},"limit":{"type":"integer"}},"required":["path"]}}}`
		turn = `{"role":"assistant","content":"%[2]s","tool_calls":[{"id":"call_%[1]d","type":"function","function":{"name":"tool_0",` +
			`"arguments":"{\"path\":\"src/file_%[1]d.py\"}"}}]},{"role":"tool","tool_call_id":"call_%[1]d","content":"%[3]s"},`
		question = `{"role":"user","content":"%s"}`
	)
	random := rand.New(rand.NewPCG(1, 1))
	tools := fmt.Sprintf(tool, 0, chatText(random, 40))
	for n := 1; len(tools) < min(size/5, 20_000); n++ {
		tools += "," + fmt.Sprintf(tool, n, chatText(random, 300))
	}
	tail := `],"model":"gpt-4.1","max_completion_tokens":4096,`
	if stream {
		tail += `"stream":true,"stream_options":{"include_usage":true},`
	}
	tail += `"tools":[` + tools + `]}`

	body := fmt.Appendf(nil, `{"messages":[{"role":"system","content":"%s"},`, chatText(random, min(size/10, 5000)))
	left := func() int { return size - len(body) - len(question) + len("%s") - len(tail) }
	for n := 0; left() > 3000; n++ {
		body = fmt.Appendf(body, turn, n, chatText(random, 150), chatText(random, 100+random.IntN(2400)))
	}
	return string(fmt.Appendf(body, question, chatText(random, left()))) + tail
}

const taskPrefix = `{"role":"user","content":"Solve task `

// conversationBody is a chatBody whose first question has a number. Different numbers make conversations that share
// only their tools and their system prompt.
func conversationBody(size int, stream bool) string {
	const question, systemEnd = taskPrefix + `0000000000."},`, `"},`
	return strings.Replace(chatBody(size-len(question), stream), systemEnd, systemEnd+question, 1)
}

// chatText returns size bytes for the inside of a JSON string. They mix prose and code, with an escape about every 30 bytes.
func chatText(random *rand.Rand, size int) string {
	var text strings.Builder
	for text.Len() < size-30 {
		word := fmt.Sprintf("%x", random.Uint64N(4000)*7919)
		switch n := random.IntN(100); {
		case n < 12:
			word += `\n   `
		case n < 18:
			word = `\"` + word + `\"`
		case n < 20:
			word += " → café"
		}
		text.WriteString(word + " ")
	}
	return text.String() + strings.Repeat(".", size-text.Len())
}

// chatHeader returns OpenAI's response headers, with limits that no workload reaches.
func chatHeader(contentType string) http.Header {
	return http.Header{
		"Content-Type":                   {contentType},
		"Openai-Processing-Ms":           {"412"},
		"Openai-Version":                 {"2020-10-01"},
		"X-Request-Id":                   {"req_5f0c1d7e9a2b4c6d8e0f1a3b5c7d9e1f"},
		"X-Ratelimit-Limit-Requests":     {"100000000"},
		"X-Ratelimit-Remaining-Requests": {"99999999"},
		"X-Ratelimit-Reset-Requests":     {"1ms"},
		"X-Ratelimit-Limit-Tokens":       {"1000000000000"},
		"X-Ratelimit-Remaining-Tokens":   {"999999000000"},
		"X-Ratelimit-Reset-Tokens":       {"1ms"},
	}
}

// chatCall describes the response to a request of bodySize bytes. The target encodes it once, and sends the same bytes for every call.
func chatCall(bodySize, outputTokens int, text ...string) *llmsim.Call {
	return &llmsim.Call{
		ID: "bench", Model: "gpt-4.1-2025-04-14", Text: text, InputTokens: bodySize / 4, OutputTokens: outputTokens, StreamUsage: true,
	}
}

// completionText returns the model's message, as it appears inside a JSON string.
func completionText() string { return chatText(rand.New(rand.NewPCG(2, 2)), 600) }

// chatCompletion returns a response body of about 1 KB.
func chatCompletion(bodySize, outputTokens int) []byte {
	text, _ := strconv.Unquote(`"` + completionText() + `"`) // Go has the same escapes
	return []byte(llmsim.OpenAI{}.Body(chatCall(bodySize, outputTokens, text)))
}
