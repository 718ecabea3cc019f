package modelapi

import (
	"slices"
	"testing"
)

func TestReadCache(t *testing.T) {
	const help = "# HELP vllm:cache_config_info Information\nvllm:num_requests_running{block_size=\"1\"} 0\nvllm:cache_config_info"
	for _, c := range []struct {
		path, body string
		want       Cache
	}{
		{"/metrics", help + `{block_size="16",enable_prefix_caching="True",num_gpu_blocks="1000"} 1.0`, Cache{Tokens: 16_000}},
		{"/metrics", help + `{block_size="16",kv_cache_size_tokens="9000",num_gpu_blocks="1000"} 1.0`, Cache{Tokens: 9000}},
		{"/metrics", help + `{block_size="16",enable_prefix_caching="False",num_gpu_blocks="None"} 1.0`, Cache{Disabled: true}},
		{
			"/metrics", "# TYPE vllm:prefix_cache_hits_total counter\nvllm:prefix_cache_hits_total{model_name=\"a b\"} 16.0\n" +
				"vllm:prefix_cache_queries_total{engine=\"0\"} 1.5e+06\n", Cache{Queried: 1_500_000, Hit: 16},
		},
		{"/metrics", "\nvllm:external_prefix_cache_hits_total{engine=\"0\"} 32.0", Cache{Offloads: true}},
		{"/metrics", "llamacpp:prompt_tokens_total 5", Cache{}},
		{"/server_info", `{"max_total_num_tokens":5000,"disable_radix_cache":false}`, Cache{Tokens: 5000}},
		{"/get_server_info", `{"max_total_num_tokens":5000,"disable_radix_cache":true}`, Cache{Tokens: 5000, Disabled: true}},
		{"/props", `{"default_generation_settings":{"params":{},"n_ctx":2048},"total_slots":4}`, Cache{Tokens: 2048}},
		{"/props", `{"default_generation_settings":{"n_ctx":2048},"total_slots":2}`, Cache{Tokens: 4096}},
		{"/props", `{"total_slots":-1,"default_generation_settings":{"n_ctx":2048}}`, Cache{}},
		{"/props", `<html>`, Cache{}},
	} {
		got := ReadCache(func(path string) []byte { return map[string][]byte{c.path: []byte(c.body)}[path] })
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.body, got, c.want)
		}
	}
}

func TestServerRoot(t *testing.T) {
	for url, want := range map[string]string{
		"http://gpu:8000": "http://gpu:8000", "http://gpu/v1": "http://gpu", "https://proxy/llm/v1/?key=k": "https://proxy/llm",
	} {
		if got := ServerRoot(url); got != want {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
	}
}

func TestFromServer(t *testing.T) {
	for owner, want := range map[string]bool{"vllm": true, "sglang": true, "llamacpp": true, "library": true, "openai": false, "": false} {
		list, _, _ := ParseList([]byte(`{"data":[{"id":"m","object":"model","owned_by":"` + owner + `"}]}`))
		if FromServer(list) != want {
			t.Errorf("owned_by %q: got %t", owner, !want)
		}
	}
}

func TestChecksNames(t *testing.T) {
	for _, tt := range []struct {
		name, owner  string
		models       int
		hosted, want bool
	}{
		{"vLLM", "vllm", 1, false, true},
		{"Ollama", "library", 1, false, true},
		{"no models", "", 0, false, true},
		{"LiteLLM", "openai", 2, false, true},
		{"llama.cpp as a router", "llamacpp", 2, false, true},
		{"a provider", "system", 2, true, true},
		{"llama.cpp", "llamacpp", 1, true, false},
		{"SGLang with an adapter", "sglang", 2, true, false},
		{"TGI", "org/model", 1, true, false},
		{"LM Studio", "organization_owner", 2, false, false},
	} {
		if got := ChecksNames(slices.Repeat([]Model{{Owner: tt.owner}}, tt.models), tt.hosted); got != tt.want {
			t.Errorf("%s: got %t", tt.name, got)
		}
	}
}

func TestSGLangAdapterHasItsCallName(t *testing.T) {
	list, _, _ := ParseList([]byte(`{"data":[{"id":"base","object":"model","owned_by":"sglang","parent":null},` +
		`{"id":"sql","object":"model","owned_by":"sglang","parent":"base"}]}`))
	if len(list) != 2 || !slices.Equal(list[1].Aliases, []string{"base:sql"}) {
		t.Errorf("got %+v", list)
	}
}
