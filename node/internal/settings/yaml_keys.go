package settings

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
)

// block is one set of limits in the YAML file. A nil field inherits its value from the defaults.
type block struct {
	RPS           *float64           `yaml:"rps"`
	MaxConcurrent *concurrency       `yaml:"max_concurrent"`
	Timeout       *int               `yaml:"timeout"`
	SlowStart     *bool              `yaml:"slow_start"`
	ShareBy       *string            `yaml:"share_by"`
	Shared        *sharing           `yaml:"shared"`
	HintScope     *string            `yaml:"hint_scope"`
	Cost          *string            `yaml:"cost"`
	CostPerMinute *float64           `yaml:"cost_per_minute"`
	Weights       map[string]float64 `yaml:"weights"`
	LearnLimits   *bool              `yaml:"learn_limits"`
	HoldWhileDown *int               `yaml:"hold_while_down"`

	// These apply to jobs only.
	MaxRetries             *int  `yaml:"max_retries"`
	Require2xx             *bool `yaml:"require_2xx"`
	MaxConcurrentPerTenant *int  `yaml:"max_concurrent_per_tenant"`

	// These are nil after expandPerMinute.
	RPM *float64 `yaml:"rpm"`
	TPM *float64 `yaml:"tpm"`
}

// sharing is a value of shared.
type sharing string

const sharedTrue, sharedFalse, sharedRegion sharing = "true", "false", "region"

// UnmarshalYAML implements yaml.Unmarshaler.
func (s *sharing) UnmarshalYAML(n *yaml.Node) error {
	if strings.EqualFold(strings.TrimSpace(n.Value), string(sharedRegion)) {
		*s = sharedRegion
		return nil
	}
	var shared bool
	err := n.Load(&shared)
	*s = sharing(strconv.FormatBool(shared))
	return err
}

// key declares a key of the YAML file, for parsing, for error messages and for the reference.
type key struct {
	name      string
	rule      string                          // what the value must be, as error messages quote it
	unit      string                          // in the form of a unit tag
	normalize func(n *yaml.Node, unit string) // nil if the value has only one spelling
	preset    string                          // the default, in Markdown for docs/reference/settings.md; "" if there is none
	doc       string                          // the meaning, likewise
}

// sectionKeys are the keys of document.
var sectionKeys = []key{
	{name: "defaults", doc: "The [limits](#limits) of every target and webhook receiver. Its `rps` and `max_concurrent` also apply to a route with a " +
		"single `url` that sets neither, but never to a pool."},
	{name: "upstreams", doc: "The limits of single hosts. An entry's `rps`, `max_concurrent` and cost budget cover every request to its host."},
	{name: "targets", doc: "Another name for `upstreams`."},
	{name: "webhooks", doc: "The limits of every webhook receiver. What is missing here comes from the entry for the receiver's host, and then from " +
		"`defaults`. Receivers and targets are paced separately, even on the same host."},
	{name: "routes", doc: "The named [routes](#routes). A name has " + routeNameRule + "."},
	{name: "pools", doc: "The limits of each pool, by its ID."},
}

// The keys of block, and those of a route too, in the order in which error messages list them.
var (
	limitKeys = []key{
		{"rps", rpsRule, "requests/s", normalizeFloat, "`2`", "Requests a second. A rate such as `500/min` works too, and so does `unlimited`."},
		{"max_concurrent", maxConcurrentRule, "", normalizeWhole, "`1`",
			"Requests in flight. With `auto`, the node finds the limit itself, and `auto up to N` caps what it finds. `auto` is the default for " +
				"your own servers under `urls` or `backends`, and for the plain calls of a route with `listen`, one private `url` and no `rps`. " +
				"Under `pools`, a number limits the whole pool, and `auto` finds a limit for each member."},
		{"timeout", timeoutRule, "s", normalizeWhole, "`AQUIFER_ATTEMPT_TIMEOUT_SECONDS`",
			"The time limit of one attempt; 0 means none. A job's `timeout_ms` wins. A route's default is 10 minutes, unless the variable is " +
				"longer or 0."},
		{"slow_start", boolRule, "", normalizeBool, "`false`",
			"Starts at 0.5 requests a second and then speeds up, after an idle period and for each new tenant."},
		{"share_by", shareByRule, "", normalizeWord, "`dispatch`",
			"How tenants share the target's jobs. With `dispatch`, each starts the same number. With `use`, they get equal parts of the limit " +
				"that holds them back. Under `max_concurrent`, a tenant whose jobs take twice as long then starts half as many."},
		{"shared", sharedRule, "", normalizeBool, "",
			"By default, a limit that you write is a total for all nodes. `false` applies it to each node, and `region` to each region. With " +
				"`true`, a missing node keeps its share. See docs/reference/pacing.md#shared-limits."},
		{"cost", costRule, "", nil, "`job`",
			"What `cost_per_minute` counts: the field `cost` of each job, or with `llm_tokens` its tokens. Not for webhooks."},
		{"cost_per_minute", costPerMinuteRule, "", normalizeFloat, "", "The total cost of the jobs that may start in a minute. Not for webhooks."},
		{"weights", "a block with a number for each user", "", nil, "1 each",
			"`{checkout: 3}` gives that user three times the share of the others while several users wait. Each of the user's tenants gets that " +
				"share. Not for webhooks."},
		{"learn_limits", boolRule, "", normalizeBool, "`false`; `true` for a route with one `url`",
			"Paces each API key by the rate-limit headers of its responses. Not for webhooks."},
		{"hint_scope", hintScopeRule, "", normalizeWord, "`target`",
			"A target can lower its limits with a response header. With `tenant`, that slows only the tenant whose request got the header."},
		{"hold_while_down", timeoutRule, "s", normalizeWhole, "an hour for jobs and webhooks",
			"How long work waits for a host that is down, instead of failing; 0 turns the wait off. If it is not set, a call whose client is " +
				"waiting fails much sooner, or after 30 s at a route with `listen`. If it is set, such a call waits too. Webhooks inherit only the " +
				"value 0, so write their time under `webhooks`. On a route, the time comes on top of `max_wait`, and also applies to batches and " +
				"`respond-async` calls. It covers a server that is starting, too. That is one whose 503 has `Retry-After` and says \"loading\", " +
				"\"starting\", \"initializing\" or \"warming up\", or is llama.cpp's `Loading model`."},
		{"rpm", rpmRule, "", normalizeFloat, "", "Requests a minute, instead of `rps`."},
		{"tpm", costPerMinuteRule, "", normalizeFloat, "", "Tokens a minute. It is short for `cost_per_minute` with `cost: llm_tokens`. Not for webhooks."},
	}
	jobKeys = []key{
		{"max_retries", maxRetriesRule, "", normalizeWhole, "see docs/guides/retries.md",
			"The retries of jobs that set none. With -1, a job is retried until its deadline. With 4 or more, an attempt that is throttled or " +
				"finds no server uses no retry. It does not apply to the calls of a route, the lines of a batch or `POST /proxy`. Webhooks take the " +
				"value only from `webhooks`."},
		{"require_2xx", boolRule, "", normalizeBool, "",
			"`true` retries a job until it gets a 2xx. `false` completes it with a 404 or a redirect. If it is not set, those responses fail a " +
				"write and complete a read. It applies to the same jobs as `max_retries`, and not to webhooks."},
		{"max_concurrent_per_tenant", perTenantRule, "", normalizeWhole, "",
			"The jobs of one tenant that may be in flight. With 1, each user's jobs start in order, but only an order key keeps that order " +
				"through retries. It applies to the same jobs as `max_retries`, and not to webhooks."},
	}
	blockKeys = slices.Concat(limitKeys, jobKeys)
	allKeys   = slices.Concat(routeKeys, blockKeys)
)

// findKey returns the key with that name, or the zero key.
func findKey(keys []key, name string) key {
	if i := slices.IndexFunc(keys, func(k key) bool { return k.name == name }); i >= 0 {
		return keys[i]
	}
	return key{}
}

func keyNames(keys []key) (names []string) {
	for _, k := range keys {
		names = append(names, k.name)
	}
	return names
}

// The words that keys accept.
const (
	shareByDispatch = "dispatch"   // each request counts the same
	shareByUse      = "use"        // a request counts by its share of the target's rate or concurrency
	costOfJob       = "job"        // a job costs what its cost field says
	costLLMTokens   = "llm_tokens" // a job costs the tokens of its request and its response

	hintScopeTarget, hintScopeTenant = "target", "tenant"
	batchesLocal, batchesProvider    = "local", "provider"
)

// MaxTimeout is the longest timeout of an attempt.
const MaxTimeout = 24 * time.Hour

// The bounds of the values, each with its rule.
const (
	minRPS, maxRPS, rpsRule                               = 0.001, 1e9, "a number from 0.001 to 1000000000"
	minWeight, maxWeight, weightRule                      = 0.001, 1e6, "a number from 0.001 to 1000000"
	minCostPerMinute, maxCostPerMinute, costPerMinuteRule = 0.001, 1e12, "0 for no limit, or a number from 0.001 to 1000000000000"

	maxMaxConcurrent, maxConcurrentRule = 65_536, `"auto", "auto up to N" or N, a whole number, 1 to 65536`

	maxRetriesRule = "a whole number from 0 to 100, or -1 for no limit"
	perTenantRule  = "a whole number from 1 to 65536, or 0 for no limit"

	rpmRule       = "a number from 0.06 to 60000000000"
	timeoutRule   = "whole seconds from 0 to 86400"
	boolRule      = "true or false"
	sharedRule    = "true, false or region"
	shareByRule   = shareByDispatch + " or " + shareByUse
	hintScopeRule = hintScopeTarget + " or " + hintScopeTenant
	costRule      = costOfJob + " or " + costLLMTokens
	hostRule      = `a host, host:port, URL or wildcard such as "*.example.com", in ASCII and without credentials`
)
