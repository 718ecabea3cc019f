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

// key describes a field of block or routeBlock.
type key struct {
	name      string
	rule      string                          // what the value must be, as error messages quote it
	unit      string                          // in the form of a unit tag
	normalize func(n *yaml.Node, unit string) // nil if the value has only one spelling
}

// The keys of block, and those of a route too, in the order in which error messages list them.
var (
	limitKeys = []key{
		{"rps", rpsRule, "requests/s", normalizeFloat},
		{"max_concurrent", maxConcurrentRule, "", normalizeWhole},
		{"timeout", timeoutRule, "s", normalizeWhole},
		{"slow_start", boolRule, "", normalizeBool},
		{"share_by", shareByRule, "", normalizeWord},
		{"shared", sharedRule, "", normalizeBool},
		{"cost", costRule, "", nil},
		{"cost_per_minute", costPerMinuteRule, "", normalizeFloat},
		{"weights", "a block with a number for each user", "", nil},
		{"learn_limits", boolRule, "", normalizeBool},
		{"hint_scope", hintScopeRule, "", normalizeWord},
		{"hold_while_down", timeoutRule, "s", normalizeWhole},
		{"rpm", rpmRule, "", normalizeFloat},
		{"tpm", costPerMinuteRule, "", normalizeFloat},
	}
	jobKeys = []key{
		{"max_retries", maxRetriesRule, "", normalizeWhole},
		{"require_2xx", boolRule, "", normalizeBool},
		{"max_concurrent_per_tenant", perTenantRule, "", normalizeWhole},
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
