package settings

import (
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const regionsRule = "all, or a list of region names in lower case, such as [fra, ams]"

var errRegionsOutsideBackends = errors.New("a route that uses other regions must list them and its own URLs under backends, " +
	`as in backends: [{url: "https://api.example.com"}, {regions: all, spill_after: 2s}]`)

// regionNames is a value of regions, as routing.Backend holds it.
type regionNames []string

// UnmarshalYAML implements yaml.Unmarshaler. It accepts a list, or names that are separated by commas.
func (names *regionNames) UnmarshalYAML(n *yaml.Node) (err error) {
	var list []string
	if n.Kind == yaml.ScalarNode {
		list = splitList(n.Value)
	} else {
		err = n.Load(&list)
	}
	*names = append(regionNames{}, list...)
	return err
}

// checkRegions reports the invalid values of an entry with regions. A lone region accepts "all" if the route works without the entry,
// so that one file suits a fleet of any size.
func (f File) checkRegions(b routing.Backend, all []routing.Backend, path string, r *Report) {
	invalid := func(name string) bool {
		return redirect.CheckName(name) != nil || name == routing.AllRegions && len(b.Regions) > 1
	}
	if len(b.Regions) == 0 || slices.ContainsFunc(b.Regions, invalid) {
		r.Reject(path+".regions", regionsRule, "["+strings.Join(b.Regions, ", ")+"]")
	}
	isLocal := func(b routing.Backend) bool { return b.Regions == nil && b.SpillAfter == 0 }
	if !f.HasRegions && (!slices.Contains(b.Regions, routing.AllRegions) || !slices.ContainsFunc(all, isLocal)) {
		r.AddError(path+".regions", errors.New("the node has no regions; set AQUIFER_REGION and AQUIFER_REGIONS, or remove the entry"))
	}
	hasLimits := b.MaxConcurrent != 0 || b.Adaptive || b.RPM != 0 || b.TPM != 0
	if b.URL != "" || b.Name != "" || b.APIKey != "" || b.APIKeyHeader != "" || hasLimits {
		r.AddError(path, errors.New("an entry with regions takes only spill_after and models, because each region has its own backends"))
	}
	checkModelsAndSpill(b, path, r)
}
