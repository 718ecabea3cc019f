package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/pace"
)

// costBlock holds the keys of a block that set Target.Metering. A nil field inherits its value from the defaults.
type costBlock struct {
	Cost          *string            `yaml:"cost"`
	CostPerMinute *float64           `yaml:"cost_per_minute"`
	Weights       map[string]float64 `yaml:"weights"`
	LearnLimits   *bool              `yaml:"learn_limits"`
}

// Values and bounds of the keys in a costBlock.
const (
	costOfJob     = "job"        // a job costs what its cost field says
	costLLMTokens = "llm_tokens" // a job costs the tokens of its request and its response
	costRule      = costOfJob + " or " + costLLMTokens

	minCostPerMinute, maxCostPerMinute = 0.001, 1_000_000_000_000
	minWeight, maxWeight               = 0.001, 1_000_000
)

func costPerMinuteRule() string {
	return fmt.Sprintf("0 for no limit, or a number from %v to %d", minCostPerMinute, int64(maxCostPerMinute))
}

func weightRule() string { return fmt.Sprintf("a number from %v to %d", minWeight, maxWeight) }

// applyTo returns m with the values that b sets.
func (b costBlock) applyTo(m pace.Metering) pace.Metering {
	if b.Cost != nil {
		m.LLMTokens = *b.Cost == costLLMTokens
	}
	if b.CostPerMinute != nil {
		m.CostPerMinute = *b.CostPerMinute
	}
	if b.Weights != nil {
		m.Weights = pace.NewWeights(b.Weights)
	}
	if b.LearnLimits != nil {
		m.LearnLimits = *b.LearnLimits
	}
	return m
}

// problems lists the mistakes that meteringProblems cannot see, because they do not reach a pace.Metering.
func (b costBlock) problems(path string) []Problem {
	var list []Problem
	if b.Cost != nil && *b.Cost != costOfJob && *b.Cost != costLLMTokens {
		list = append(list, Problem{Name: path + ".cost", Rule: costRule, Value: *b.Cost})
	}
	if path == "webhooks" && (b.Cost != nil || b.CostPerMinute != nil || b.Weights != nil || b.LearnLimits != nil) {
		list = append(list, Problem{Name: path, Err: errors.New("cost, cost_per_minute, weights and learn_limits apply to targets only")})
	}
	return list
}

func meteringProblems(m pace.Metering, path string) []Problem {
	var list []Problem
	check := func(ok bool, name, rule string, value float64) {
		if !ok {
			list = append(list, Problem{Name: path + "." + name, Rule: rule, Value: fmt.Sprint(value)})
		}
	}
	budget := m.CostPerMinute
	check(budget == 0 || budget >= minCostPerMinute && budget <= maxCostPerMinute, "cost_per_minute", costPerMinuteRule(), budget)
	check(m.StartRPS == 0 || m.StartRPS >= minRPS && m.StartRPS <= maxRPS, "StartRPS", "0 or "+rpsRule(), m.StartRPS)
	weights := m.Weights.Map()
	for _, user := range slices.Sorted(maps.Keys(weights)) {
		check(weights[user] >= minWeight && weights[user] <= maxWeight, "weights."+user, weightRule(), weights[user])
	}
	return list
}

// meteringText returns the values of m that are set, as further entries of a YAML flow mapping.
func meteringText(m pace.Metering) string {
	var b strings.Builder
	number := func(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }
	if m.LLMTokens {
		b.WriteString(", cost: " + costLLMTokens)
	}
	if m.CostPerMinute > 0 {
		b.WriteString(", cost_per_minute: " + number(m.CostPerMinute))
	}
	if weights := m.Weights.Map(); weights != nil {
		var entries []string
		for _, user := range slices.Sorted(maps.Keys(weights)) {
			entries = append(entries, strconv.Quote(user)+": "+number(weights[user]))
		}
		b.WriteString(", weights: {" + strings.Join(entries, ", ") + "}")
	}
	if m.LearnLimits {
		b.WriteString(", learn_limits: true")
	}
	return b.String()
}
