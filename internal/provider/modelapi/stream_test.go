package modelapi

import "testing"

func TestMayAskForStream(t *testing.T) {
	const chat = "/v1/chat/completions"
	for _, c := range []struct {
		url, body string
		want      bool
	}{
		{chat, `{"stream":true}`, true},
		{chat, "{\n  \"stream\" : true\n}", true},
		{chat, `{"stream":false}`, false},
		{chat, `{"model":"m"}`, false},
		{chat, `{"messages":[{"content":"set \"stream\": true"}]}`, false},
		{chat, `{"tools":[{"properties":{"stream":{"type":"boolean"}}}],"stream":true}`, true},
		{chat, `{"metadata":{"upstream":false},"stream":true}`, true},
		{"/api/chat", `{"model":"m"}`, true},
		{"/api/chat", `{"stream":false}`, false},
		{"/v1beta/models/m:streamGenerateContent?alt=sse", `{}`, true},
	} {
		if got := MayAskForStream(c.url, []byte(c.body)); got != c.want {
			t.Errorf("%s with %s: got %v", c.url, c.body, got)
		}
	}
}
