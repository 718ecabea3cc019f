package node

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Route is a named route. The node sends each request to /via/NAME/PATH on to URL/PATH. See docs/guides/routes.md.
type Route struct {
	URL          string        // absolute http or https URL, which may have a path
	MaxWait      time.Duration // longest wait for a permit; 0 means 5 minutes
	MaxBodyBytes int64         // largest request body; 0 means 32 MiB, or Config.MaxBodyBytes if that is larger or below 1 MiB
}

// routeBlock is one entry under routes in the YAML file.
type routeBlock struct {
	URL     string `yaml:"url"`
	MaxWait *int64 `yaml:"max_wait"`
	MaxBody *int64 `yaml:"max_body"`
	block   `yaml:",inline"`
}

// Bounds and defaults of a route.
const (
	defaultMaxWait, maxMaxWait     = 5 * time.Minute, time.Hour
	defaultRouteBody, maxRouteBody = 32 << 20, 256 << 20
)

// Rules of a route, as error messages quote them.
const (
	routeNameRule = "1 to 64 letters, digits, hyphens or underscores"
	routeURLRule  = "an absolute http or https URL in ASCII, without credentials, query and fragment"
	maxWaitRule   = "whole seconds from 1 to 3600"
	maxBodyRule   = "a size from 1 byte to 256MB"
)

var routeName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// readRoutes sets Routes from the file, and the limits of their hosts. Targets must already be set.
func (c *Config) readRoutes(f targetsFile) (problems []Problem, warnings []Warning) {
	c.Routes = nil
	if len(f.Routes) > 0 {
		c.Routes = make(map[string]Route, len(f.Routes))
	}
	for _, name := range slices.Sorted(maps.Keys(f.Routes)) {
		b, path := f.Routes[name], "routes."+shownURL(name)
		route := Route{URL: strings.TrimSpace(b.URL)}
		problems = append(problems, c.routeProblems(name, route, path)...)
		problems = append(problems, b.problems(path)...)
		read := func(value *int64, field, rule string, most int64) int64 {
			if value == nil {
				return 0
			}
			if *value < 1 || *value > most {
				problems = append(problems, Problem{Name: path + "." + field, Rule: rule, Value: strconv.FormatInt(*value, 10)})
				return 0
			}
			return *value
		}
		route.MaxWait = time.Duration(read(b.MaxWait, "max_wait", maxWaitRule, int64(maxMaxWait.Seconds()))) * time.Second
		route.MaxBodyBytes = read(b.MaxBody, "max_body", maxBodyRule, maxRouteBody)
		c.Routes[name] = route
	}
	if len(problems) > 0 {
		return problems, nil
	}
	return c.setRouteLimits(f)
}

// routesProblems validates routes that may have been set in code and not read from a file.
func (c *Config) routesProblems() (list []Problem) {
	for _, name := range slices.Sorted(maps.Keys(c.Routes)) {
		list = append(list, c.routeProblems(name, c.Routes[name], "Routes."+shownURL(name))...)
	}
	return list
}

func (c *Config) routeProblems(name string, r Route, path string) (list []Problem) {
	if !routeName.MatchString(name) {
		list = append(list, Problem{Name: path, Err: badName(routeNameRule)})
	}
	check := func(ok bool, field, rule string, value any) {
		if !ok {
			list = append(list, Problem{Name: path + "." + field, Rule: rule, Value: fmt.Sprint(value)})
		}
	}
	u, err := url.Parse(r.URL)
	valid := err == nil && validURL(r.URL) && job.ValidHost(u.Host) &&
		!strings.ContainsFunc(r.URL, func(r rune) bool { return r == '?' || r <= ' ' || r > '~' })
	check(valid, "url", routeURLRule, shownURL(r.URL))
	check(!valid || c.jobRules().AllowsHost(u.Hostname()), "url", "at a host in AQUIFER_ALLOWED_URL_DOMAINS", r.URL)
	check(r.MaxWait >= 0 && r.MaxWait <= maxMaxWait, "max_wait", maxWaitRule, r.MaxWait.Seconds())
	check(r.MaxBodyBytes >= 0 && r.MaxBodyBytes <= maxRouteBody, "max_body", maxBodyRule, r.MaxBodyBytes)
	return list
}

// routeBodyBytes returns the default max_body of a route.
func (c *Config) routeBodyBytes() int64 {
	if c.MaxBodyBytes < 1<<20 { // a value below the setting's default is a deliberate limit, or 0 for none
		return c.MaxBodyBytes
	}
	return max(c.MaxBodyBytes, defaultRouteBody)
}

// viaRoutes returns the routes with their defaults applied.
func (c *Config) viaRoutes() routes.Table {
	all := make(routes.Table, len(c.Routes))
	for name, r := range c.Routes {
		all[name] = &routes.Route{
			Name: name, URL: strings.TrimRight(r.URL, "/"),
			MaxWait: cmp.Or(r.MaxWait, defaultMaxWait), MaxBodyBytes: cmp.Or(r.MaxBodyBytes, c.routeBodyBytes()),
		}
	}
	return all
}

// routeRule is location.rule for the routes section. depth counts the enclosing keys.
func (s location) routeRule(depth int) string {
	switch {
	case depth == 1 && s.name:
		return routeNameRule
	case depth == 1:
		return "a block with an entry for each route"
	case depth == 2 && s.name:
		return "one of url, max_wait, max_body, " + blockKeys
	case depth == 2:
		return `a block of url and optional limits, such as {url: "https://api.example.com"}`
	case s.path[2] == "max_wait":
		return maxWaitRule
	case s.path[2] == "max_body":
		return maxBodyRule
	case s.path[2] == "url":
		return routeURLRule
	default:
		return s.keyRule(depth)
	}
}

// logRoutes logs the effective limits of each route.
func (c *Config) logRoutes(log *slog.Logger) {
	all := c.viaRoutes()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		r := all[name]
		log.Info("route", "name", name, "url", r.URL, "max_wait", r.MaxWait.String(), "max_body", r.MaxBodyBytes,
			"limits", targetText(c.Targets.For(c.Routes[name].host())))
	}
}

func (c *Config) printRoutes(b *strings.Builder) {
	all := c.viaRoutes()
	if len(all) > 0 {
		b.WriteString("# Routes\n")
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		r := all[name]
		fmt.Fprintf(b, "#   %s: {url: %q, max_wait: %.0f, max_body: %d}\n", name, r.URL, r.MaxWait.Seconds(), r.MaxBodyBytes)
	}
}
