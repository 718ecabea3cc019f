package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// AuthConfig holds the tokens that clients must send. Without any token, the node authenticates nobody.
type AuthConfig struct {
	APITokens   []string `section:"Authentication" env:"AQUIFER_API_TOKENS" unit:"tokens" secret:"true" doc:"Comma-separated tokens that allow a client to submit and read jobs. If this list or AQUIFER_ADMIN_TOKENS is set, every route that is not open requires a token. See docs/operate/security.md."`
	AdminTokens []string `env:"AQUIFER_ADMIN_TOKENS" unit:"tokens" secret:"true" doc:"Comma-separated tokens that also allow an operator's routes, such as pausing a target and listing the jobs of all users."`
}

// minTokenBytes is the length below which a token causes a warning.
const minTokenBytes = 16

func (a AuthConfig) enabled() bool { return len(a.APITokens)+len(a.AdminTokens) > 0 }

// tokenList is one of the two token settings.
type tokenList struct {
	name   string
	tokens []string
}

func (a AuthConfig) lists() []tokenList {
	return []tokenList{{"AQUIFER_API_TOKENS", a.APITokens}, {"AQUIFER_ADMIN_TOKENS", a.AdminTokens}}
}

// authProblems lists the invalid token settings. A problem names a token by its position, never by its value.
func (c *Config) authProblems() []Problem {
	var list []Problem
	for _, l := range c.Auth.lists() {
		for i, token := range l.tokens {
			if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
				list = append(list, Problem{Name: l.name, Err: fmt.Errorf("token %d must consist of visible ASCII characters, without spaces", i+1)})
			}
		}
	}
	for i, token := range c.Auth.APITokens {
		if slices.Contains(c.Auth.AdminTokens, token) {
			list = append(list, Problem{Name: "AQUIFER_API_TOKENS", Err: fmt.Errorf("token %d must not also be in AQUIFER_ADMIN_TOKENS", i+1)})
		}
	}
	if c.Auth.enabled() && (c.Cluster.Enabled || c.Regions.enabled()) && len(c.Cluster.PeerSecret) == 0 {
		list = append(list, Problem{Name: "AQUIFER_PEER_SECRET", Err: errors.New(
			"required when a node with tokens has a cluster or regions, because nodes authenticate each other with this secret")})
	}
	return list
}

// warnings lists short tokens, and a client's variable that the operator may have mistaken for a setting of the node.
func (a AuthConfig) warnings(vars map[string]string) []Warning {
	var list []Warning
	for _, l := range a.lists() {
		if i := slices.IndexFunc(l.tokens, func(token string) bool { return len(token) < minTokenBytes }); i >= 0 {
			list = append(list, Warning{Name: l.name, Text: fmt.Sprintf("token %d has fewer than %d characters and may be guessed", i+1, minTokenBytes)})
		}
	}
	if vars[client.TokenVariable] != "" && !a.enabled() {
		list = append(list, Warning{Name: client.TokenVariable, Text: "only clients read it; the node requires no token until AQUIFER_API_TOKENS is set"})
	}
	return list
}
