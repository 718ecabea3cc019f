package settings

import (
	"errors"
	"strings"
)

// regionPlaceholder in a backend's URL stands for the node's region, so that all regions of a fleet can share one file.
const regionPlaceholder = "{region}"

// fillRegion replaces the placeholder in the URLs of the backends.
func (d document) fillRegion(region string, r *Report) {
	for name, route := range sorted(d.Routes) {
		for i, b := range route.Backends {
			if region == "" && strings.Contains(b.URL, regionPlaceholder) {
				r.AddError(backendPath("routes."+RedactURL(name), i)+".url", errors.New(regionPlaceholder+" needs AQUIFER_REGION or FLY_REGION"))
			}
			route.Backends[i].URL = strings.ReplaceAll(b.URL, regionPlaceholder, region)
		}
	}
}
