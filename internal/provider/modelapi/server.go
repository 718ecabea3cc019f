package modelapi

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The values of owned_by with which servers list their models. Gateways such as LiteLLM use OpenAI's.
const (
	vllmOwner     = "vllm"
	sglangOwner   = "sglang"
	llamaCppOwner = "llamacpp"
	ollamaOwner   = "library"
	openAIOwner   = "openai"
)

func ownedBy(list []Model, owners ...string) bool {
	return slices.ContainsFunc(list, func(m Model) bool { return slices.Contains(owners, m.Owner) })
}

// FromServer reports whether a model list is that of an inference server, and not of a provider.
func FromServer(list []Model) bool {
	return ownedBy(list, vllmOwner, sglangOwner, llamaCppOwner, ollamaOwner) || fromDynamo(list)
}

// FromLlamaCpp reports whether a model list is that of llama.cpp.
func FromLlamaCpp(list []Model) bool { return ownedBy(list, llamaCppOwner) }

// FromSGLang reports whether a model list is that of SGLang.
func FromSGLang(list []Model) bool { return ownedBy(list, sglangOwner) }

// ChecksNames reports whether the server of a model list is known to refuse a model that it does not have. Many servers, such as
// SGLang, TGI, llama.cpp and LM Studio, run their loaded model for any name, so an unknown one is assumed to do the same.
//
// hosted marks a server with an API key or TLS. If such a server offers a choice of models, it is taken for a provider.
func ChecksNames(list []Model, hosted bool) bool {
	switch {
	case len(list) == 0, ownedBy(list, vllmOwner, ollamaOwner):
		return true
	case len(list) == 1, ownedBy(list, sglangOwner): // SGLang also lists its adapters
		return false
	}
	return hosted || ownedBy(list, llamaCppOwner, openAIOwner) // llama.cpp lists several models only as a router
}

// FromOllama reports whether a model list is that of Ollama, which runs a call without the previous response that it names. Ollama's
// names have a tag, and its owners are their namespaces.
func FromOllama(list []Model) bool {
	return slices.ContainsFunc(list, func(m Model) bool {
		return m.Owner == ollamaOwner || m.Owner != "" && strings.Contains(m.ID, m.Owner+"/") && strings.Contains(m.ID, ":")
	})
}

// ContextLength returns the longest context in the model list of an inference server, in tokens, or 0 if it states none.
func ContextLength(list []Model) (tokens float64) {
	if !FromServer(list) {
		return 0
	}
	for _, m := range list {
		var entry struct {
			MaxModelLen float64 `json:"max_model_len"` // vLLM and SGLang
			Meta        struct {
				Context float64 `json:"n_ctx"` // llama.cpp
			} `json:"meta"`
		}
		if json.Unmarshal(m.Entry, &entry) == nil {
			tokens = max(tokens, entry.MaxModelLen, entry.Meta.Context)
		}
	}
	return tokens
}

// Cache is what an inference server reports about its prompt cache. The zero Cache reports nothing.
type Cache struct {
	// Tokens is the cache's size, or 0 if it is unknown.
	Tokens int
	// Disabled is set if the server keeps no prompt after its call.
	Disabled bool
	// Routed is set if a router spreads the calls over several workers, whose caches Tokens sums.
	Routed bool
	// Offloads is set if the server has loaded prompts from other memory, which Tokens leaves out.
	Offloads bool
	// Queried and Hit are vLLM's counters of the prompt tokens that it has looked up, and of those that it has found.
	Queried, Hit float64
}

// ReadCache asks an inference server about its cache. get returns the body of a successful GET of a path under ServerRoot, or nil.
func ReadCache(get func(path string) []byte) Cache {
	metrics := get("/metrics")
	if c := cmp.Or(parseVLLM(metrics), readDynamo(metrics, get)); c != (Cache{}) {
		return c
	}
	for _, path := range []string{"/props", "/server_info", "/get_server_info"} { // the last is that of older SGLang releases
		if c := parseServerInfo(get(path)); c != (Cache{}) {
			return c
		}
	}
	return Cache{}
}

// ServerRoot returns the part of a URL before the API's version. An inference server has its own endpoints there.
func ServerRoot(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return rawURL
	}
	if at := version.FindStringIndex(u.Path); at != nil {
		u.Path, u.RawPath = u.Path[:at[0]], ""
	}
	u.RawQuery = ""
	return strings.TrimRight(u.String(), "/")
}

var metricLabel = regexp.MustCompile(`(\w+)="([^"]*)"`)

// parseVLLM reads vLLM's metrics. They have a line for each engine, and the first stands for all, because a conversation may meet
// any of them.
func parseVLLM(metrics []byte) Cache {
	_, rest, _ := bytes.Cut(metrics, []byte("vllm:cache_config_info{"))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	labels := make(map[string]string)
	for _, match := range metricLabel.FindAllSubmatch(line, -1) {
		labels[string(match[1])] = string(match[2])
	}
	number := func(name string) int {
		n, err := strconv.ParseInt(labels[name], 10, 32)
		if err != nil {
			return 0
		}
		return max(int(n), 0)
	}
	return Cache{
		Tokens:   cmp.Or(number("kv_cache_size_tokens"), number("num_gpu_blocks")*number("block_size")),
		Disabled: labels["enable_prefix_caching"] == "False",
		Queried:  firstSample(metrics, "vllm:prefix_cache_queries_total"),
		Hit:      firstSample(metrics, "vllm:prefix_cache_hits_total"),
		Offloads: firstSample(metrics, "vllm:external_prefix_cache_hits_total") > 0,
	}
}

// firstSample returns the value in a metric's first line, or 0.
func firstSample(metrics []byte, name string) float64 {
	_, rest, _ := bytes.Cut(metrics, []byte("\n"+name+"{"))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	value, err := strconv.ParseFloat(string(line[bytes.LastIndexByte(line, ' ')+1:]), 64)
	if err != nil {
		return 0
	}
	return value
}

// llama.cpp's default slots share one cache, and each reports all of it. Four slots from --parallel look the same although they do not
// share it, and hits then raise the size.
const llamaCppDefaultSlots = 4

// parseServerInfo reads SGLang's /server_info or llama.cpp's /props.
func parseServerInfo(body []byte) Cache {
	var info struct {
		Tokens   uint32 `json:"max_total_num_tokens"`
		Disabled bool   `json:"disable_radix_cache"`

		Slots uint16 `json:"total_slots"`
		Slot  struct {
			Tokens uint32 `json:"n_ctx"`
		} `json:"default_generation_settings"`
	}
	if json.Unmarshal(body, &info) != nil {
		return Cache{}
	}
	if info.Slots == llamaCppDefaultSlots {
		info.Slots = 1
	}
	return Cache{Tokens: cmp.Or(int(info.Tokens), int(info.Slots)*int(info.Slot.Tokens)), Disabled: info.Disabled}
}
