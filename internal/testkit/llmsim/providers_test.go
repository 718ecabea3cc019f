package llmsim

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
)

func TestPlainAndStreamedResponsesHaveTheUsage(t *testing.T) {
	for path, format := range map[string]Format{
		"/v1/responses": OpenAIResponses{}, "/v2/chat": Cohere{}, "/openai/v1/chat/completions": Groq{}, chatPath: Mistral{},
	} {
		s, _ := newServer(format, nil, 0)
		plain := post(t.Context(), s, path, `{"model":"m","messages":[{"content":[{"type":"text"}]}]}`).Body.String()
		stream := post(t.Context(), s, path, `{"model":"m","stream":true,"stream_options":{"include_usage":true}}`).Body.String()
		if !strings.Contains(plain, `_tokens":77`) || !strings.Contains(stream, `_tokens":77`) {
			t.Errorf("%s: no usage in %s or in %s", path, plain, stream)
		}
		for _, data := range append(eventData(stream), plain) {
			if data != "[DONE]" && !json.Valid([]byte(data)) {
				t.Errorf("%s: not JSON: %s", path, data)
			}
		}
	}
}

func TestBedrockVerifiesTheSignature(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// botocore signed this request for the time at which a bubble starts.
		const path = "/model/m%3A0/converse?b=x%20y&a=1"
		signed := []string{"Content-Type", "application/json", "X-Amz-Date", "20000101T000000Z", "Authorization",
			"AWS4-HMAC-SHA256 Credential=id/20000101/us-east-1/bedrock/aws4_request, SignedHeaders=content-type;host;x-amz-date, " +
				"Signature=7fbb9d26cab169d9b732ac6bc0a357d6897b5238f41e2b77de9b22830f8dbf21"}
		s, m := newServer(Bedrock{}, nil, 0)
		s.Models["m:0"] = m
		check := func(name, want, target, body string, header ...string) {
			if got := post(t.Context(), s, target, body, header...).Body.String(); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
		check("unchanged", `"inputTokens":77`, path, "{}", signed...)
		check("unsigned", "not signed", path, "{}")
		check("other body", "does not match", path, "{ }", signed...)
		check("other host", "does not match", "http://localhost"+path, "{}", signed...)
		check("unescaped path", "does not match", strings.Replace(path, "%3A", ":", 1), "{}", signed...)
		check("other query", "does not match", path+"&c=1", "{}", signed...)
		check("other header", "does not match", path, "{}", append(signed, "Content-Type", "text/plain")...)
		time.Sleep(signatureLife + time.Second)
		check("late", "expired", path, "{}", signed...)
	})
}

func TestSocketChargesOnlyMessagesThatGenerate(t *testing.T) {
	s, m := newServer(OpenAIResponses{}, &Quota{Style: OpenAI{}, Requests: Window(1, time.Hour, time.Hour), Tokens: PerMinute(1)}, 0)
	server := httptest.NewServer(http.HandlerFunc(s.ServeResponsesSocket))
	defer server.Close()
	conn, _, err := websocket.Dial(t.Context(), server.URL+"/v1/responses",
		&websocket.DialOptions{HTTPHeader: http.Header{"Authorization": {"Bearer key"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	for _, c := range []struct{ request, want string }{
		{`{"type":"response.create","model":"m","generate":false}`, `"input_tokens":0`},
		{`{"type":"response.create","model":"m"}`, `"input_tokens":77`},
		{`{"type":"response.create","model":"m"}`, `"status":429,"error":{"message":"Rate limit`},
		{`{"type":"other"}`, `"status":400`},
	} {
		conn.Write(t.Context(), websocket.MessageText, []byte(c.request))
		var last string
		for !strings.Contains(last, `"type":"response.completed"`) && !strings.Contains(last, `"type":"error"`) {
			_, message, err := conn.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			last = string(message)
		}
		if !strings.Contains(last, c.want) {
			t.Errorf("%s: got %s, want %s", c.request, last, c.want)
		}
	}
	if got := m.Counts(); got != (Counts{Executed: 1, Rejected: 1}) {
		t.Errorf("counted %+v", got)
	}
}
