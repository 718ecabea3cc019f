package settings

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// userBlock is one entry under the users of a route.
type userBlock struct {
	MaxConcurrent *int     `yaml:"max_concurrent"`
	TPM           *float64 `yaml:"tpm"`
	TokensPerDay  *int64   `yaml:"tokens_per_day"`
}

// userKeys are the keys of userBlock, in the order in which error messages list them.
var userKeys = []key{
	{"max_concurrent", userConcurrencyRule, "", normalizeWhole, "", "The user's calls in flight. Further calls wait. It is a total for a cluster."},
	{"tpm", costPerMinuteRule, "", normalizeFloat, "",
		"The user's input and output tokens a minute, including cached ones. Further calls wait. It is a total for a cluster."},
	{"tokens_per_day", tokensPerDayRule, "", normalizeWhole, "",
		"The user's input and output tokens in a UTC day, including cached ones. It is a total for all regions. A call reserves an estimate " +
			"until it ends. Once the tokens are spent, calls get 429, or 402 in Codex and opencode. Queued calls then wait for midnight, and " +
			"the node closes the user's WebSockets."},
}

const (
	usersRule           = `a block with an entry for each user, such as {"*": {max_concurrent: 3}}`
	userNameRule        = `a user ID, or "*" for every user`
	userConcurrencyRule = "0 for no limit, or a whole number up to 65536"

	maxTokensPerDay, tokensPerDayRule = 1e15, "0 for no limit, or a whole number up to 1000000000000000"
)

// readUsers returns the value of routing.Config.Users, which is nil if there are no entries.
func readUsers(entries map[string]userBlock) map[string]routing.UserConfig {
	if len(entries) == 0 {
		return nil
	}
	users := make(map[string]routing.UserConfig, len(entries))
	for id, e := range entries {
		users[id] = routing.UserConfig(e)
	}
	return users
}

func userPath(route, id string) string { return route + ".users." + RedactURL(id) }

// checkUsers reports the invalid values under the users of the route at path.
func checkUsers(users map[string]routing.UserConfig, path string, r *Report) {
	for id, u := range sorted(users) {
		at := userPath(path, id)
		if id == "" || strings.ContainsFunc(id, unicode.IsControl) {
			r.AddError(at, badName(userNameRule))
		}
		if id != routing.EveryUser && strings.Contains(id, "*") {
			r.Warnf(at, `the name is read as one user's ID, not as a pattern; only "*" alone matches every user`)
		}
		if n := u.MaxConcurrent; n != nil {
			r.Check(*n >= 0 && *n <= maxMaxConcurrent, at+".max_concurrent", userConcurrencyRule, *n)
		}
		if n := u.TPM; n != nil {
			r.Check(validBudget(*n), at+".tpm", costPerMinuteRule, *n)
		}
		if n := u.TokensPerDay; n != nil {
			r.Check(*n >= 0 && *n <= maxTokensPerDay, at+".tokens_per_day", tokensPerDayRule, *n)
		}
	}
}

// formatUsers returns the effective limits of a route's users as a YAML flow mapping.
func formatUsers(r *routing.Route) string {
	var entries []string
	for id := range sorted(r.Users) {
		l := r.LimitsOf(id)
		entries = append(entries, fmt.Sprintf("%q: {max_concurrent: %d, tpm: %s, tokens_per_day: %d}",
			id, l.MaxConcurrent, formatFloat(l.TPM), l.TokensPerDay))
	}
	return "{" + strings.Join(entries, ", ") + "}"
}
