package traffic

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

// A path may hold a secret, such as the token of a feed or a webhook. The label of a kind therefore shows a word only if all its requests
// have it, it reads like a word, and either several users have sent it or it is a common name of a route.

const (
	// publicUsers is how many users make the words of a kind public.
	publicUsers = 3
	// maxLabels is above the number of kinds that a site has at one time.
	maxLabels = 1024
)

var (
	readable = regexp.MustCompile(`^([A-Z][a-z]+:)?[._]?[A-Z]?[a-z]{1,14}([-_.][a-z]{2,10}|[A-Z][a-z]{2,10})?$`)

	commonWords = strings.Fields(`.css .js .json .php .png action admin api archive assets blame blob cart checkout commit commits compare diff
		download export feed graphql history index.php issues log login mcp pulls q raw report reports rss search src static tree upload users
		v1 v2 v3 v4 wiki`)
)

// labels names the kinds of one route, and estimates their costs.
type labels struct {
	known   map[labelKey]*label
	anyCost meanCost // of all kinds
}

type labelKey struct {
	kind *kinds.Kind
	name string
}

type label struct {
	text  string
	users []string // up to publicUsers
	cost  meanCost
}

// of returns the label of a request's kind.
func (l *labels) of(q *Request) *label {
	key := labelKey{kind: q.Kind}
	if q.Name != "" || q.Kind == nil {
		key = labelKey{name: cmp.Or(q.Name[:min(len(q.Name), maxName)], "other")}
	}
	found := l.known[key]
	if found == nil {
		if l.known == nil || len(l.known) >= maxLabels {
			l.known = make(map[labelKey]*label)
		}
		key.name = strings.Clone(key.name)
		found = &label{text: key.name}
		l.known[key] = found
	}
	if key.kind != nil && len(found.users) < publicUsers && !slices.Contains(found.users, q.User) {
		found.users = append(found.users, strings.Clone(q.User))
		public := len(found.users) == publicUsers
		found.text = q.Kind.Pattern(q.Method, q.Target, func(word string) bool {
			return slices.Contains(commonWords, word) || public && readable.MatchString(word)
		})
	}
	return found
}

// costOf returns the seconds that a request with the given label is likely to take.
func (l *labels) costOf(of *label) float64 { return cmp.Or(of.cost.seconds, l.anyCost.seconds) }

// meanCost is the mean of the latest costs.
type meanCost struct {
	seconds, samples float64
}

func (m *meanCost) add(seconds float64) {
	const latest = 32
	m.samples = min(m.samples+1, latest)
	m.seconds += (seconds - m.seconds) / m.samples
}
