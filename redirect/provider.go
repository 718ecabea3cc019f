package redirect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/display"
)

// Region is a region as a Provider reports it.
type Region struct {
	Name string
	// URLs are the base URLs of the region's running nodes. A region without any is asleep.
	URLs []string
}

// Provider discovers the regions of the fleet.
type Provider interface {
	// Regions returns the regions, which may include the node's own. After an error the Router keeps the previous list.
	Regions(ctx context.Context) ([]Region, error)
}

// Static is a Provider with a fixed list.
type Static []Region

// Regions implements Provider.
func (s Static) Regions(context.Context) ([]Region, error) { return s, nil }

// ParseStatic parses entries of the form name=URL. A name may be repeated to list several nodes of a region.
func ParseStatic(entries []string) (Static, error) {
	if list := strings.Join(entries, ","); strings.Contains(list, "@") { // a comma or an = may have split a password
		return nil, fmt.Errorf("an entry must have the form region=URL, without credentials, got %q", display.URL(list))
	}
	var s Static
	for _, entry := range entries {
		name, address, ok := strings.Cut(entry, "=")
		if !ok {
			return nil, fmt.Errorf("an entry must have the form region=URL, got %q", display.URL(entry))
		}
		if err := CheckName(name); err != nil {
			return nil, err
		}
		url, err := cluster.ParseAddress(address)
		if err != nil {
			return nil, fmt.Errorf("region %s: %w", name, err)
		}
		i := slices.IndexFunc(s, func(r Region) bool { return r.Name == name })
		if i < 0 {
			i, s = len(s), append(s, Region{Name: name})
		}
		s[i].URLs = append(s[i].URLs, url)
	}
	return s, nil
}

// CheckName returns an error unless name is a valid region name: a lower-case DNS label.
func CheckName(name string) error {
	const maxLabel = 63
	if name == "" || len(name) > maxLabel || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		return fmt.Errorf("a region name must be 1 to 63 lower-case letters, digits or hyphens, got %q", display.Value(name))
	}
	return nil
}
