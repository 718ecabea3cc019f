package node

import (
	"errors"
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// AuthConfig holds the tokens that clients must send. Without any token or file, the node serves only loopback and
// TrustedNetworks.
type AuthConfig struct {
	APITokens   []string `section:"Authentication" env:"AQUIFER_API_TOKENS" unit:"tokens" secret:"true" doc:"Comma-separated tokens that allow a client to submit and read the jobs of any user. If any token or token file is set, the API requires a token, except at a few endpoints such as /ready. A token may have only one role. A cluster with tokens needs AQUIFER_PEER_SECRET. See docs/operate/security.md."`
	AdminTokens []string `env:"AQUIFER_ADMIN_TOKENS" unit:"tokens" secret:"true" doc:"Comma-separated tokens that also allow an operator's actions, such as pausing a target and listing the jobs of all users."`
	// UserTokens has entries of the form user=token.
	UserTokens []string `env:"AQUIFER_USER_TOKENS" unit:"user=token" secret:"true" doc:"Comma-separated tokens that each reach only the jobs and sessions of one user, such as ada=TOKEN,bob=TOKEN."`

	APITokensFile   string `env:"AQUIFER_API_TOKENS_FILE" unit:"path" doc:"File with further API tokens, one on each line. SIGHUP reloads it. If a token file is then invalid, missing or blank, the node keeps all its previous tokens. So leave a comment in a file whose last token you delete."`
	AdminTokensFile string `env:"AQUIFER_ADMIN_TOKENS_FILE" unit:"path" doc:"File with further admin tokens, one on each line. SIGHUP reloads it."`
	UserTokensFile  string `env:"AQUIFER_USER_TOKENS_FILE" unit:"path" doc:"File with further user tokens, one user=token on each line. SIGHUP reloads it."`

	// TrustedNetworks lists CIDRs, addresses and the words "private" and "loopback". It also applies to Node.Handler, by the
	// request's RemoteAddr.
	TrustedNetworks []string `env:"AQUIFER_TRUSTED_NETWORKS" unit:"CIDRs" doc:"Comma-separated CIDRs, addresses and the words private and loopback. Without tokens, the API serves only loopback and these networks. With tokens, they open only /metrics and the names in /health. Gossip without a key admits only them and loopback. private is 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 and fc00::/7, so Tailscale also needs 100.64.0.0/10. Nodes that sign with the peer secret need no entry. A node without tokens needs the list to start if its peers or its control plane are on other machines. To start without tokens on a store that has had some, set or change the list."`
}

// enabled reports whether the node requires tokens. A file counts even while it lists none, so that no reload opens the node.
func (a AuthConfig) enabled() bool {
	return len(a.APITokens)+len(a.AdminTokens)+len(a.UserTokens) > 0 || a.hasFiles()
}

func (a AuthConfig) hasFiles() bool { return a.APITokensFile+a.AdminTokensFile+a.UserTokensFile != "" }

func (a AuthConfig) hasAPI() bool { return len(a.APITokens) > 0 || a.APITokensFile != "" }

func (a AuthConfig) hasAdmin() bool { return len(a.AdminTokens) > 0 || a.AdminTokensFile != "" }

// load returns the tokens of the variables and the files, and reports those that are invalid or weak.
func (a AuthConfig) load(r *settings.Report) *auth.Tokens {
	return settings.ReadTokens(r,
		settings.TokenSetting{Name: "AQUIFER_ADMIN_TOKENS", Entries: a.AdminTokens, File: a.AdminTokensFile, Admin: true},
		settings.TokenSetting{Name: "AQUIFER_API_TOKENS", Entries: a.APITokens, File: a.APITokensFile},
		settings.TokenSetting{Name: "AQUIFER_USER_TOKENS", Entries: a.UserTokens, File: a.UserTokensFile, PerUser: true})
}

func (c *Config) checkTokens(r *settings.Report) {
	c.Auth.load(r)
	if c.Auth.enabled() && (c.Cluster.Enabled || c.Regions.enabled()) && len(c.Cluster.PeerSecret) == 0 {
		r.AddError("AQUIFER_PEER_SECRET", errors.New(
			"required when a node with tokens has a cluster or regions, because nodes authenticate each other with this secret"))
	}
}

// checkBackendKeys requires the peer secret where checkTokens does not, if a route has API keys. Without the secret, anyone could pass
// for a node that forwards the call of a loopback client.
func (c *Config) checkBackendKeys(r *settings.Report) {
	if c.Auth.enabled() || len(c.Cluster.PeerSecret) > 0 || !c.Cluster.Enabled && !c.Regions.enabled() {
		return
	}
	for _, route := range c.viaRoutes() {
		if route.HasKeys {
			r.AddError("AQUIFER_PEER_SECRET", errors.New(
				"required when a node whose backends have API keys has a cluster or regions, because nodes authenticate each other with this secret"))
			return
		}
	}
}

// warn reports a client's variable that the operator may have mistaken for a setting of the node.
func (a AuthConfig) warn(vars map[string]string, r *settings.Report) {
	if vars[client.TokenVariable] != "" && !a.enabled() {
		r.Warnf(client.TokenVariable, "only clients read it; the node requires no token until AQUIFER_API_TOKENS is set")
	}
}

// warnOfUnknownUsers reports limits for users without a token, whose names are probably misspelled.
func (c *Config) warnOfUnknownUsers(r *settings.Report) {
	if !c.hasUserTokens() || c.Auth.hasAPI() { // an application names its own users
		return
	}
	hasToken := c.Auth.load(new(settings.Report)).Users()
	routes := c.viaRoutes()
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		if routes[name].Anonymous {
			continue
		}
		for _, user := range slices.Sorted(maps.Keys(routes[name].Users)) {
			if user != routing.EveryUser && !hasToken[user] {
				r.Warnf("routes."+name+".users."+user, "no user token has this name; compare it with aquifer token list")
			}
		}
	}
}

func (c *Config) hasUserTokens() bool {
	return len(c.Auth.UserTokens) > 0 || c.Auth.UserTokensFile != ""
}
