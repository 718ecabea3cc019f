package llm

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

var (
	// inference lists the last path segments of the endpoints that run a model. They are charged under any gateway's prefix.
	inference = strings.Fields(`chat compact completions decisions embed embeddings generate generations interactions messages rerank
		responses runs speech submit_tool_outputs transcriptions translations
		batchEmbedContents embedContent generateContent streamGenerateContent`)
	// freeActions lists the last path segments of the endpoints that count tokens, start a batch or change an object's state.
	freeActions = strings.Fields(`archive cancel count-tokens count_tokens deployments detokenize input_tokens models pause resume tokenize
		unpause asyncBatchEmbedContent batchGenerateContent computeTokens countTokens fetchPredictOperation predictLongRunning`)
	// collections lists the path segments under which providers store objects. A stored completion, response or run keeps
	// its usage, and a request that updates the object gets that usage again.
	collections = strings.Fields(`agents assistants batches batchPredictionJobs blobs cachedContents chatkit completions containers
		conversations environments evals files fileSearchStores fine_tuning memory_stores organization organizations realtime responses
		sessions skills slots threads tuningJobs uploads vaults vector_stores videos webhook_endpoints`)
)

// RunsModel reports whether a request certainly asks a model for output, so that its response has the form of a model API. Other
// APIs also have paths such as /messages, and for those RunsModel calls namesModel.
func RunsModel(method, rawURL string, namesModel func() bool) bool {
	if method != http.MethodPost {
		return false
	}
	switch parent, action := splitAction(rawURL); action {
	case "generateContent", "streamGenerateContent", "rawPredict", "streamRawPredict", "generate_stream":
		return true
	case "converse", "converse-stream", "invoke", "invoke-with-response-stream": // Bedrock
		return strings.Contains(parent, "model/")
	case "completions":
		return strings.HasSuffix(parent, "chat/") || namesModel()
	default:
		return slices.Contains(inference, action) && namesModel()
	}
}

// StartsWork reports whether a request that runs a model may do more at the server, such as start an agent's run or a video.
// Responses and Messages can call MCP tools there.
func StartsWork(rawURL string) bool {
	_, action := splitAction(rawURL)
	return slices.Contains([]string{"runs", "submit_tool_outputs", "interactions", "generations", "responses", "messages"}, action)
}

// onlyNamesModel reports whether an endpoint of Ollama or llama.cpp concerns a model without running it.
func onlyNamesModel(parent, action string) bool {
	switch action {
	case "show", "pull", "push", "create", "copy":
		return strings.HasSuffix(parent, "api/")
	}
	return action == "apply-template"
}

// generatesNothing reports whether an endpoint returns vectors or scores.
func generatesNothing(action string) bool {
	switch action {
	case "embed", "embedding", "embeddings", "embedContent", "batchEmbedContents", "rerank", "reranking", "moderations":
		return true
	}
	return false
}

// splitAction divides the path of a URL before its last segment, or before Google's method.
func splitAction(rawURL string) (parent, action string) {
	path := strings.TrimSuffix(pathOf(rawURL), "/")
	start := strings.LastIndexAny(path, "/:") + 1
	return path[:start], path[start:]
}

// endpoint reports whether a request uses the provider's token limit, and returns the model if the path names one. A POST to an
// unknown endpoint uses the limit, because servers that imitate a provider choose their own paths.
func endpoint(method, rawURL string) (model string, usesTokens bool) {
	if method != http.MethodPost {
		return "", false
	}
	path := make([]string, 0, 16)
	for segment := range strings.SplitSeq(strings.Trim(pathOf(rawURL), "/"), "/") {
		path = append(path, segment)
	}
	last := len(path) - 1
	if name, method, ok := strings.CutLast(path[last], ":"); ok { // Google: models/NAME:generateContent
		model = name
		path = append(path[:last], name, method)
		last++
	} else if i := slices.Index(path[:last], "deployments"); i >= 0 { // Azure: deployments/NAME/chat/completions
		model = path[i+1]
	} else if last >= 2 && path[last-2] == "model" { // Bedrock: model/NAME/converse
		model = path[last-1]
	}
	if unescaped, err := url.PathUnescape(model); err == nil { // the AWS SDKs escape the colon in a model's name
		model = unescaped
	}
	switch action := path[last]; {
	case slices.Contains(freeActions, action), model == "count-tokens": // the latter is Anthropic on Vertex AI
		return "", false
	case action == "messages" && last >= 2 && path[last-2] == "threads": // only stores the message
		return "", false
	case slices.Contains(inference, action):
		return model, true
	}
	return model, !slices.ContainsFunc(path, func(segment string) bool { return slices.Contains(collections, segment) })
}

// pathOf returns the escaped path of a valid URL, which may be only a path and a query. url.Parse would allocate for every call.
func pathOf(rawURL string) string {
	rest, _, _ := strings.Cut(rawURL, "?")
	if !strings.HasPrefix(rest, "/") {
		_, rest, _ = strings.Cut(rest, "://")
		_, rest, _ = strings.Cut(rest, "/")
	}
	return rest
}
