package settings

import (
	"maps"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/didyoumean"
	"github.com/aquifer-fleet/aquifer/node/client"
)

const prefix = "AQUIFER_"

// WarnUnknown warns of variables that start with AQUIFER_ but are not settings.
func (l List) WarnUnknown(vars map[string]string, r *Report) {
	short := make([]string, len(l)) // the closest match ignores the prefix, which some settings lack
	for i, s := range l {
		short[i] = strings.TrimPrefix(s.Name, prefix)
	}
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		rest, ok := strings.CutPrefix(name, prefix)
		if !ok || l.index(name) >= 0 || l.isFileForm(name) || name == client.TokenVariable {
			continue
		}
		if i := slices.Index(short, didyoumean.Nearest(rest, short)); i >= 0 {
			r.Warnf(name, "unknown setting; the closest match is %s", l[i].Name)
		} else {
			r.Warnf(name, "unknown setting")
		}
	}
}

// WarnIgnored warns of variables whose names are not written exactly as the setting's, and of proxy variables that the node does
// not use. proxied says whether the outbound proxy is enabled.
func (l List) WarnIgnored(vars map[string]string, proxied bool, r *Report) {
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		switch meant := meantName(name); {
		case vars[name] == "":
		case meant == "NO_PROXY", proxied && (meant == "HTTP_PROXY" || meant == "HTTPS_PROXY"): // read in either case
		case meant == "HTTP_PROXY" || meant == "HTTPS_PROXY" || meant == "ALL_PROXY":
			if name == meant || vars[meant] == "" {
				r.Warnf(name, "it is ignored: the node uses only HTTPS_PROXY and HTTP_PROXY, and only with AQUIFER_EGRESS_PROXY=true")
			}
		case meant != name && vars[meant] == "" && l.index(meant) >= 0 && !strings.HasPrefix(name, prefix): // those are reported as unknown
			r.Warnf(name, "%q is ignored; write the name exactly as %s", name, meant)
		}
	}
}

// meantName undoes lower case, and what an environment file may leave in front of a name.
func meantName(name string) string {
	name = strings.TrimPrefix(strings.TrimSpace(strings.TrimPrefix(name, "\ufeff")), "export ")
	return strings.ToUpper(name)
}
