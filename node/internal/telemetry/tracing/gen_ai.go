package tracing

import (
	"cmp"
	"net/url"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ModelAttemptEnded is AttemptEnded for a route's call to a model. rawURL is where the request went.
func (t *Tracer) ModelAttemptEnded(s job.Snapshot, a job.Attempt, start time.Time, rawURL string, r calls.Request) {
	t.attemptEnded(s, a, start, genAI(rawURL, r))
}

// genAI returns the attributes of OpenTelemetry's semantic conventions for generative AI, version 1.41.
func genAI(rawURL string, r calls.Request) []attribute.KeyValue {
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil
	}
	list := []attribute.KeyValue{
		attribute.String("gen_ai.operation.name", operationName(u.Path)),
		attribute.String("gen_ai.provider.name", providerName(u)),
	}
	if r.Model != "" {
		list = append(list, attribute.String("gen_ai.request.model", r.Model))
	}
	if r.Input+r.Output > 0 {
		list = append(list,
			attribute.Int64("gen_ai.usage.input_tokens", r.Input),
			attribute.Int64("gen_ai.usage.cache_read.input_tokens", r.Cached),
			attribute.Int64("gen_ai.usage.output_tokens", r.Output),
			attribute.Bool("aquifer.usage.estimated", r.Estimated))
	}
	if r.FirstToken > 0 {
		list = append(list, attribute.Float64("gen_ai.response.time_to_first_chunk", r.FirstToken.Seconds()))
	}
	return list
}

// operationName names the endpoint of a request that runs a model. Its last segment is one of those that llm.RunsModel knows.
func operationName(path string) string {
	path = strings.TrimSuffix(path, "/")
	if strings.HasSuffix(path, "chat/completions") {
		return "chat"
	}
	switch action := path[strings.LastIndexAny(path, "/:")+1:]; action {
	case "messages", "responses", "converse", "converse-stream":
		return "chat"
	case "completions", "generate":
		return "text_completion"
	case "generateContent", "streamGenerateContent":
		return "generate_content"
	case "embed", "embedContent", "batchEmbedContents":
		return "embeddings"
	default:
		return action
	}
}

// conventionalNames holds the providers that the conventions and the catalog name differently.
var conventionalNames = map[string]string{
	"gemini": "gcp.gemini", "vertex": "gcp.vertex_ai", "azure": "azure.ai.openai", "mistral": "mistral_ai", "xai": "x_ai",
	"bedrock": "aws.bedrock",
}

// providerName returns the provider at a URL. An unknown server is named after the API that it imitates.
func providerName(u *url.URL) string {
	host := strings.ToLower(u.Hostname())
	switch p, known := catalog.AtHost(host); {
	case known:
		return cmp.Or(conventionalNames[p.Name], p.Name)
	case strings.HasSuffix(u.Path, "/messages"):
		return "anthropic"
	case operationName(u.Path) == "generate_content":
		return "gcp.gen_ai"
	}
	return "openai"
}
