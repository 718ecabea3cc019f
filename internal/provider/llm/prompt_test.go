package llm

import (
	"slices"
	"strings"
	"testing"
)

func TestHashPromptFindsTheSharedPrefix(t *testing.T) {
	text := func(word string) string { return `"` + strings.Repeat(word, 2*blockBytes/len(word)) + `"` } // two blocks
	a, b, c := text("aaaa"), text("bbbb"), text("cccc")
	message := func(content string) string { return `{"role":"user","content":` + content + `}` }
	image := func(data string) string {
		return message(`[{"image_url":{"url":"data:image/png;base64,` + strings.Repeat("QUJD", 50_000) + data + `"}}]`)
	}
	const marker = `"cache_control":{"type":"ephemeral","ttl":"1h"}`
	for _, test := range []struct {
		name, first, second string
		shared              int
	}{
		{"next turn", `{"messages":[` + message(a) + `]}`, `{"messages":[` + message(a) + `,` + message(b) + `]}`, 2},
		{"another start", `{"messages":[` + message(a) + `,` + message(c) + `]}`, `{"messages":[` + message(b) + `,` + message(c) + `]}`, 0},
		{"order of the members", `{"messages":[` + message(a) + `],"system":` + b + `,"tools":[` + c + `]}`,
			`{"tools":[` + c + `], "temperature": 1, "system":` + b + `,"messages":[` + message(a) + `]}`, 6},
		{"other tools", `{"tools":["x"],"messages":[` + message(a) + `]}`, `{"tools":["y"],"messages":[` + message(a) + `]}`, 0},
		{"moved marker", `{"messages":[` + message(`[{`+marker+`,"type":"text","text":`+a+`}]`) + `,` + message(b) + `]}`,
			`{"messages":[` + message(a) + `,` + message(`[{"type":"text","text":`+b+`,`+marker+`}]`) + `]}`, 4},
		{"billing line", `{"system":[{"text":"x-anthropic-billing-header: cch=1"},{"text":` + a + `}]}`,
			`{"system":[{"text":"x-anthropic-billing-header: cch=2"},{"text":` + a + `}]}`, 2},
		{"plain text", `{"prompt":` + a + `}`, `{"prompt":` + a[:len(a)-1] + b[1:] + `}`, 2},
		{"responses", `{"instructions":` + a + `,"input":` + b + `}`, `{"instructions":` + a + `,"input":` + c + `}`, 2},
		{"Gemini", `{"contents":[{"parts":[{"text":` + a + `}]}]}`, `{"contents":[{"parts":[{"text":` + a + `}]},{"parts":[` + b + `]}]}`, 2},
		{"same image", `{"messages":[` + image("A") + `]}`, `{"messages":[` + image("A") + `,` + message(a) + `]}`, 3},
		{"another image", `{"messages":[` + image("A") + `]}`, `{"messages":[` + image("B") + `]}`, 0},
	} {
		first, second := HashPrompt("/v1/responses", []byte(test.first)), HashPrompt("/v1/responses", []byte(test.second))
		shared := 0
		for _, hash := range first.Blocks {
			if slices.Contains(second.Blocks, hash) {
				shared++
			}
		}
		if shared != test.shared || len(first.Blocks) == 0 {
			t.Errorf("%s: %d of %d blocks are shared, want %d", test.name, shared, len(first.Blocks), test.shared)
		}
	}
}

func TestHashPromptMeasures(t *testing.T) {
	text := strings.Repeat("word", 600)
	for _, test := range []struct {
		url, body                string
		blocks, tokens, messages int
	}{
		{"/chat", `{"model":"m","messages":[{"content":"` + text + `"},{"content":[{"text":""}]}]}`, 2, 600, 2},
		{"/completions", `{"prompt":[` + strings.Repeat("1234,", 599) + `1234]}`, 2, 600, 0},
		{"/embeddings", `{"input":"` + text + `"}`, 0, 0, 0},
		{"/chat", `{"prompt":"` + text, 0, 0, 0},
		{"/chat", `["` + text + `"]`, 0, 0, 0},
	} {
		p := HashPrompt(test.url, []byte(test.body))
		if len(p.Blocks) != test.blocks || p.Tokens != test.tokens || p.Messages != test.messages {
			t.Errorf("%.40s: %d blocks, %d tokens and %d messages", test.body, len(p.Blocks), p.Tokens, p.Messages)
		}
	}
}

func FuzzHashPrompt(f *testing.F) {
	f.Add(`{"tools":[{"a":1}],"messages":[{"content":"a\"b","cache_control":{"type":"x"}}]}`)
	f.Fuzz(func(t *testing.T, body string) {
		if p := HashPrompt("/responses", []byte(body)); len(p.Blocks)*BlockTokens > p.Tokens {
			t.Errorf("%d blocks for %d tokens", len(p.Blocks), p.Tokens)
		}
	})
}

func TestPromptsOfNativeAPIsAreHashed(t *testing.T) {
	text, numbers := `"`+strings.Repeat("a b ", 600)+`"`, "["+strings.Repeat("1234,", 600)+"1]"
	for _, c := range []struct {
		url, member, value string
		blocks             int
	}{
		{"/generate", "text", text, 2},
		{"/generate", "input_ids", numbers, 2},
		{"/generate_stream", "inputs", text, 2},
		{"/api/generate", "context", numbers, 2},
		{"/completion", "prompt", numbers, 2},
		{"/infill", "input_prefix", text, 2},
		{"/embed", "inputs", text, 0},
		{"/v1/responses", "text", text, 0},
	} {
		if got := HashPrompt(c.url, []byte(`{"`+c.member+`":`+c.value+`}`)); len(got.Blocks) != c.blocks {
			t.Errorf("%s of %s has %d blocks, want %d", c.member, c.url, len(got.Blocks), c.blocks)
		}
	}
}

func TestPromptsMatchOnlyWithTheSameCacheSalt(t *testing.T) {
	firstBlock := func(salt string) uint64 {
		body := `{"prompt":"` + strings.Repeat("word ", 300) + `","cache_salt":` + salt + `}`
		return HashPrompt("/v1/completions", []byte(body)).Blocks[0]
	}
	if a := firstBlock(`"a"`); a != firstBlock(` "a"`) || a == firstBlock(`"b"`) || a == firstBlock("null") {
		t.Error("the hash does not follow the salt")
	}
}
