package modelapi

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"testing"
)

func openAI(code, message string) string {
	return fmt.Sprintf(`{"error":{"message":%q,"type":"invalid_request_error","param":null,"code":%q}}`, message, code)
}

func anthropic(kind, message string) string {
	return fmt.Sprintf(`{"type":"error","error":{"type":%q,"message":%q}}`, kind, message)
}

func plain(message string) string { return fmt.Sprintf(`{"error":{"code":400,"message":%q}}`, message) }

var refusalForms = []struct {
	name   string
	status int
	body   string
	want   Refusal
}{
	{"OpenAI model", 404, openAI("model_not_found", "The model `x` does not exist or you do not have access to it."), UnknownModel},
	{"OpenAI model of Responses", 400, openAI("model_not_found", "The requested model 'x' does not exist."), UnknownModel},
	{"OpenAI forbidden model", 403, openAI("model_not_found", "Project `proj_1` does not have access to model `x`"), UnknownModel},
	{"OpenAI response", 400, openAI("previous_response_not_found", "Previous response with id 'resp_1' not found."), UnknownID},
	{"OpenAI terse response", 400, openAI("", "Invalid `previous_response_id`."), UnknownID},
	{"OpenAI conversation", 404, openAI("", "Conversation with id 'conv_1' not found."), UnknownID},
	{"OpenAI item", 404, openAI("", "Item with id 'rs_1' not found. Items are not persisted when `store` is set to false."), UnknownID},
	{"OpenAI file", 404, openAI("", "No such File object: file-1"), UnknownID},
	{"OpenAI batch", 404, openAI("", "No batch found with id 'batch_1'."), UnknownID},
	{"OpenAI vector store", 404, openAI("", "Vector store with id 'vs_1' not found."), UnknownID},
	{"OpenAI key", 401, openAI("invalid_api_key", "Incorrect API key provided: sk-a***z."), BadKey},
	{"OpenAI scope", 401, openAI("", "You have insufficient permissions for this operation. Missing scopes: api.model.read."), NoRefusal},
	{"OpenAI credit", 429, openAI("insufficient_quota", "You exceeded your current quota."), NoCredit},
	{"OpenAI hard limit", 400, openAI("billing_hard_limit_reached", "Billing hard limit has been reached"), NoCredit},
	{"OpenAI rate", 429, openAI("rate_limit_exceeded", "Rate limit reached for x"), NoRefusal},
	{"OpenAI large request", 429, openAI("rate_limit_exceeded", "Request too large for x in organization y"), OverLimit},
	{"OpenAI path", 404, openAI("", "Invalid URL (POST /v1/nothing)"), NoRefusal},
	{"Azure deployment", 404, openAI("DeploymentNotFound", "The API deployment for this resource does not exist."), UnknownModel},
	{"Azure key", 401, openAI("401", "Access denied due to invalid subscription key or wrong API endpoint."), BadKey},
	{"Azure path", 404, openAI("404", "Resource not found"), NoRefusal},
	{"Anthropic model", 404, anthropic("not_found_error", "model: claude-x"), NoRefusal},
	{"Anthropic missing field", 400, anthropic("invalid_request_error", "model: Field required"), NoRefusal},
	{"Anthropic file", 404, anthropic("not_found_error", "File not found: file_1"), UnknownID},
	{"Anthropic key", 401, anthropic("authentication_error", "invalid x-api-key"), BadKey},
	{"Anthropic credit", 400, anthropic("invalid_request_error", "Your credit balance is too low to access the Anthropic API."), NoCredit},
	{"Anthropic path", 404, anthropic("not_found_error", "Not found"), NoRefusal},
	{"Gemini model", 404, plain("models/x is not found for API version v1beta, or is not supported for generateContent."), UnknownModel},
	{"Gemini model in an array", 404, "[" + plain("models/x is not found for API version v1main") + "]", UnknownModel},
	{"Gemini model without quota", 429, `{"error":{"details":[{"violations":[{"quotaValue":"0"}]}]}}`, UnknownModel},
	{"Gemini cache", 403, plain("CachedContent not found (or permission denied)"), UnknownID},
	{"Gemini file", 403, plain("You do not have permission to access the File abc or it may not exist."), UnknownID},
	{"Gemini key", 400, `{"error":{"status":"INVALID_ARGUMENT","details":[{"reason":"API_KEY_INVALID"}]}}`, BadKey},
	{"Gemini credit", 429, plain("Your prepayment credits are depleted."), NoCredit},
	{"vLLM model", 404, plain("The model `org/x` does not exist."), UnknownModel},
	{"vLLM response", 404, plain("Response with id 'resp_1' not found."), UnknownID},
	{"vLLM key", 401, `{"error":"Unauthorized"}`, BadKey},
	{"vLLM path", 404, `{"detail":"Not Found"}`, NoRefusal},
	{"vLLM quotes the prompt", 400, plain("1 validation error: {'input': 'The model `x` does not exist'}"), NoRefusal},
	{"SGLang model", 404, `{"object":"error","message":"The model 'x' does not exist","code":404}`, UnknownModel},
	{"llama.cpp router", 400, plain("model 'x' not found"), UnknownModel},
	{"llama.cpp key", 401, plain("Invalid API Key"), BadKey},
	{"llama.cpp path", 404, `{"error":{"message":"File Not Found","type":"not_found_error","code":404}}`, NoRefusal},
	{"Ollama model", 404, `{"error":"model \"x\" not found, try pulling it first"}`, UnknownModel},
	{"Ollama path", 404, `404 page not found`, NoRefusal},
	{"Groq retired model", 400, openAI("model_decommissioned", "The model `x` has been decommissioned"), UnknownModel},
	{"Groq spend limit", 400, openAI("blocked_api_access", "Organization has blocked API access"), NoCredit},
	{"OpenRouter model", 400, plain("x/y is not a valid model ID"), UnknownModel},
	{"OpenRouter provider", 404, plain("No endpoints found for x/y."), NoRefusal},
	{"OpenRouter key limit", 403, plain("Key limit exceeded"), NoCredit},
	{"OpenRouter moderation", 403, plain("x requires moderation. Your input was flagged"), NoRefusal},
	{"DeepSeek model", 400, openAI("invalid_request_error", "Model Not Exist"), UnknownModel},
	{"DeepSeek credit", 402, openAI("invalid_request_error", "Insufficient Balance"), NoCredit},
	{"LiteLLM model", 400, plain("400: {'error': '/chat/completions: Invalid model name passed in model=x.'}"), UnknownModel},
	{"LiteLLM forbidden model", 401, plain("key not allowed to access model. This key can only access models=['y']."), UnknownModel},
	{"LiteLLM upstream", 404, plain("litellm.NotFoundError: OpenAIException - The model `x` does not exist."), UnknownModel},
	{"LiteLLM budget", 400, `{"error":{"message":"Budget has been exceeded!","type":"budget_exceeded"}}`, NoCredit},
	{"server error", 500, openAI("model_not_found", ""), NoRefusal},
	{"success", 200, openAI("model_not_found", ""), NoRefusal},
}

func TestRefusalForms(t *testing.T) {
	for _, tt := range refusalForms {
		if got := RefusalOf(tt.status, nil, []byte(tt.body)); got != tt.want {
			t.Errorf("%s: got %d, want %d", tt.name, got, tt.want)
		}
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, _ = w.Write([]byte(tt.body))
		_ = w.Close()
		if got := RefusalOf(tt.status, http.Header{"Content-Encoding": {"gzip"}}, compressed.Bytes()); got != tt.want {
			t.Errorf("%s, compressed: got %d, want %d", tt.name, got, tt.want)
		}
	}
}
