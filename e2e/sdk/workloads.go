package main

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// A client is an SDK that a driver can run.
type client struct {
	name   string
	driver string
	api    api
}

var (
	openAIPython    = client{"openai-python", "python", openAI}
	openAIAsync     = client{"openai-python-async", "python", openAI}
	openAIResponses = client{"openai-python-responses", "python", responses}
	openAINode      = client{"openai-node", "node", openAI}
	openAIGo        = client{"openai-go", "go", openAI}
	langChain       = client{"langchain-openai", "python", openAI}
	anthropicPython = client{"anthropic-python", "python", anthropic}
	anthropicAsync  = client{"anthropic-python-async", "python", anthropic}
	anthropicNode   = client{"anthropic-node", "node", anthropic}
	googleGenAI     = client{"google-genai", "python", gemini}
	pyGitHub        = client{"pygithub", "python", gitHub}
	octokit         = client{"octokit", "node", gitHub}
)

// A length says which runs include a workload.
type length int

const (
	short length = iota // every run; the workload's counts must not depend on the machine's speed
	full
	long
)

// A workload is a burst of parallel calls from one client with one API key.
type workload struct {
	name    string
	length  length
	client  client
	timeout time.Duration // replaces the SDK's default, if set
	inBand  bool          // the calls are streams, and the provider reports its limit inside a 200
	groups  []group
	resumption
}

// A group is the calls of a workload for one model, and the provider's limits for that model. It is one row of the table.
type group struct {
	model     string
	calls     int
	delay     time.Duration // from the start of the workload to the calls
	latency   time.Duration
	maxTokens int  // every response uses all of them
	pages     int  // of a list
	distinct  bool // each call has its own prompt and a long reply; for streams only

	requests  int           // per minute from a token bucket, or per window
	tokens    int           // per minute; 0 is ample
	spent     int           // requests that other programs have used
	window    time.Duration // makes the request limit a fixed window
	reset     time.Duration // until the end of the first window
	rejection *rejection    // the response to every measured call
}

// A rejection is a response that no quota causes.
type rejection struct {
	*llmsim.Rejection
	want []string // what the client's error must contain
}

func newWorkload(name string, l length, c client, groups ...group) workload {
	for i := range groups {
		g := &groups[i]
		g.model, g.latency = cmp.Or(g.model, "small"), cmp.Or(g.latency, time.Second)
		g.requests, g.maxTokens = cmp.Or(g.requests, 500), cmp.Or(g.maxTokens, 100)
	}
	return workload{name: name, length: l, client: c, groups: groups}
}

// workloads lists the workloads. Those that take longest come first, because they start in this order.
func workloads() []workload {
	const s, quick = time.Second, 100 * time.Millisecond
	deadline := newWorkload("timeout-10s", full, openAIPython, group{calls: 40, requests: 30, latency: 3 * s})
	deadline.timeout = 10 * s
	return append([]workload{
		// The last call waits 280 s and ends after 320 s. Node's fetch waits only 300 s for response headers.
		newWorkload("wait-280s", long, openAINode, group{calls: 34, requests: 6, latency: 40 * s}),
		newWorkload("over-max-wait", full, openAIGo, group{calls: 400, requests: 50}),
		newWorkload("slow-calls", full, openAIAsync, group{calls: 60, latency: 30 * s}),
		newWorkload("over-requests", full, openAIAsync, group{calls: 100, requests: 60}),
		newWorkload("over-tokens", full, anthropicPython, group{calls: 30, maxTokens: 1000, tokens: 20_000}),
		newWorkload("over-tokens", short, openAINode, group{calls: 50, maxTokens: 1000, tokens: 40_000}),
		newWorkload("over-requests", short, anthropicNode, group{calls: 65, requests: 50}),
		newWorkload("over-window", short, googleGenAI, group{calls: 25, requests: 15, window: time.Minute, reset: 20 * s}),
		newWorkload("over-window", short, octokit, group{calls: 40, latency: quick, requests: 5000, spent: 4980, window: time.Hour, reset: 20 * s}),
		newWorkload("one-model-waits", short, openAIGo,
			group{model: "large", calls: 40, requests: 30}, group{calls: 20, delay: 2 * s}),
		deadline,
		newWorkload("burst", short, langChain, group{calls: 20}),
		newWorkload("burst", full, googleGenAI, group{calls: 20, requests: 1000, window: time.Minute, reset: time.Minute}),
		newWorkload("nearly-all-requests", short, anthropicPython, group{calls: 46, requests: 50}),
		newWorkload("nearly-all-tokens", short, openAIAsync, group{calls: 26, maxTokens: 1000, tokens: 30_000}),
		newWorkload("100-left", short, octokit, group{calls: 40, latency: quick, requests: 5000, spent: 4900, window: time.Hour, reset: 50 * time.Minute}),
		newWorkload("pages", short, octokit, group{calls: 4, pages: 5, latency: quick, requests: 5000, window: time.Hour, reset: time.Hour}),
		newWorkload("pages", short, pyGitHub, group{calls: 4, pages: 5, latency: quick, requests: 5000, window: time.Hour, reset: time.Hour}),
	}, append(inBandWorkloads(), rejectedWorkloads()...)...)
}

// inBandWorkloads lists the workloads in which 18 of 30 streams exceed the limit. No SDK retries a stream that has begun.
func inBandWorkloads() (list []workload) {
	for _, c := range []client{openAIResponses, openAINode, anthropicPython, anthropicNode} {
		w := newWorkload("in-band", short, c, group{calls: 30, requests: 60, spent: 48})
		w.inBand = true
		list = append(list, w)
	}
	return list
}

// rejectedWorkloads lists the workloads with a rejection that no wait within max_wait can fix.
func rejectedWorkloads() []workload {
	reject := func(r llmsim.Rejection, want ...string) *rejection { return &rejection{&r, want} }
	wait := func(seconds string) *rejection {
		return reject(llmsim.Rejection{
			Header: http.Header{"Retry-After": {seconds}},
			Body:   `{"error":{"message":"Rate limit reached on requests per day (RPD).","type":"requests","code":"rate_limit_exceeded"}}`,
		}, "requests per day", "Retry-After: "+seconds)
	}
	unknown := reject(llmsim.Rejection{
		Body: `{"error":{"code":"1113","message":"Insufficient balance. Please recharge."}}`,
	}, "Insufficient balance. Please recharge.")
	spendLimit := reject(llmsim.Rejection{
		Body: `{"type":"error","error":{"type":"rate_limit_error","message":"You have reached your spend limit.",` +
			`"details":{"error_code":"enforced_spend_limit_reached"}}}`,
	}, "You have reached your spend limit.")
	daily := reject(*llmsim.Gemini{}.Exhausted("Day", 40*time.Second), "You exceeded your current quota, please check your plan and billing details.")
	exhausted := reject(*llmsim.GitHub{}.Exhausted(), "API rate limit exceeded")
	exhausted.Header = http.Header{
		"X-Ratelimit-Limit": {"5000"}, "X-Ratelimit-Remaining": {"0"},
		"X-Ratelimit-Reset": {strconv.FormatInt(time.Now().Add(50*time.Minute).Unix(), 10)},
	}
	return []workload{
		newWorkload("one-model-blocked", short, openAIPython,
			group{model: "large", calls: 5, rejection: wait("1800")}, group{calls: 20, delay: 2 * time.Second}),
		newWorkload("unknown-429", short, openAIPython, group{calls: 3, rejection: unknown}),
		newWorkload("retry-after-200000", short, openAIAsync, group{calls: 3, rejection: wait("200000")}),
		newWorkload("spend-limit", short, anthropicNode, group{calls: 3, rejection: spendLimit}),
		newWorkload("daily-quota", short, googleGenAI, group{calls: 3, rejection: daily}),
		newWorkload("0-left", short, octokit, group{calls: 3, requests: 5000, window: time.Hour, reset: 50 * time.Minute, rejection: exhausted}),
	}
}
