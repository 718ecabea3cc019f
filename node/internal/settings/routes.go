package settings

import (
	"cmp"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Route is a named route. It mirrors node.Route.
type Route struct {
	URL          string
	MaxWait      time.Duration
	MaxBodyBytes int64
	ResumeFor    time.Duration
}

const defaultMaxWait = 5 * time.Minute

var routeName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// host returns the route's target in the form of job.HostOf.
func (r Route) host() string { return job.Lane{Target: job.TargetOf(r.URL)}.Host() }

// RouteTable returns the routes with their defaults applied.
func (f File) RouteTable() routes.Table {
	table := make(routes.Table, len(f.Routes))
	for name, r := range f.Routes {
		table[name] = &routes.Route{
			Name: name, URL: strings.TrimRight(r.URL, "/"), ResumeFor: r.ResumeFor,
			MaxWait: cmp.Or(r.MaxWait, defaultMaxWait), MaxBodyBytes: cmp.Or(r.MaxBodyBytes, f.RouteBodyBytes),
		}
	}
	return table
}

// setRoutes sets Routes from the document, and reports their invalid values.
func (f *File) setRoutes(d document, r *Report) {
	f.Routes = nil
	if len(d.Routes) > 0 {
		f.Routes = make(map[string]Route, len(d.Routes))
	}
	for name, b := range sorted(d.Routes) {
		route, path := Route{URL: strings.TrimSpace(b.URL)}, "routes."+RedactURL(name)
		f.checkRoute(name, route, path, r)
		b.check(path, r)
		read := func(value *int64, key, rule string, most int64) int64 {
			if value == nil {
				return 0
			}
			r.Check(*value >= 1 && *value <= most, path+"."+key, rule, *value)
			return *value
		}
		route.MaxWait = time.Duration(read(b.MaxWait, "max_wait", maxWaitRule, int64(maxMaxWait.Seconds()))) * time.Second
		route.MaxBodyBytes = read(b.MaxBody, "max_body", maxBodyRule, maxRouteBody)
		route.ResumeFor = time.Duration(min(max(b.ResumeFor, 0), int64(maxMaxWait.Seconds()))) * time.Second
		r.Check(int64(route.ResumeFor.Seconds()) == b.ResumeFor, path+".resume_for", resumeForRule, b.ResumeFor)
		f.Routes[name] = route
	}
}

func (f File) checkRoute(name string, route Route, path string, r *Report) {
	if !routeName.MatchString(name) {
		r.AddError(path, badName(routeNameRule))
	}
	u, err := url.Parse(route.URL)
	valid := err == nil && validURL(route.URL) && job.ValidHost(u.Host) &&
		!strings.ContainsFunc(route.URL, func(c rune) bool { return c == '?' || c <= ' ' || c > '~' })
	r.Check(valid, path+".url", routeURLRule, RedactURL(route.URL))
	r.Check(!valid || f.Rules.AllowsHost(u.Hostname()), path+".url", "at a host in AQUIFER_ALLOWED_URL_DOMAINS", route.URL)
	r.Check(route.MaxWait >= 0 && route.MaxWait <= maxMaxWait, path+".max_wait", maxWaitRule, route.MaxWait.Seconds())
	r.Check(route.ResumeFor >= 0 && route.ResumeFor <= maxMaxWait, path+".resume_for", resumeForRule, route.ResumeFor.Seconds())
	r.Check(route.MaxBodyBytes >= 0 && route.MaxBodyBytes <= maxRouteBody, path+".max_body", maxBodyRule, route.MaxBodyBytes)
}
