package settings

import (
	"errors"
)

// expandPerMinute replaces the keys rpm and tpm, in which providers state their limits, with the keys that they stand for.
func (d *document) expandPerMinute(r *Report) {
	d.Defaults.expandPerMinute("defaults", r)
	d.Webhooks.expandPerMinute("webhooks", r)
	for section, blocks := range sorted(map[string]map[string]block{"upstreams": d.Upstreams, "targets": d.Targets, "pools": d.Pools}) {
		for name, b := range sorted(blocks) {
			b.expandPerMinute(section+"."+RedactURL(name), r)
			blocks[name] = b
		}
	}
	for name, b := range sorted(d.Routes) {
		b.expandPerMinute("routes."+RedactURL(name), r)
		d.Routes[name] = b
	}
}

func (b *block) expandPerMinute(path string, r *Report) {
	switch rpm := b.RPM; {
	case rpm == nil || r.Has(path+".rpm"):
	case b.RPS != nil:
		r.AddError(path, errors.New("rpm and rps set the same limit; remove one"))
	case validRPM(*rpm):
		b.RPS = new(*rpm / 60)
	default:
		r.Reject(path+".rpm", rpmRule, *rpm)
	}
	switch tpm := b.TPM; {
	case tpm == nil || r.Has(path+".tpm"):
	case b.CostPerMinute != nil:
		r.AddError(path, errors.New("tpm and cost_per_minute set the same limit; remove one"))
	case b.Cost != nil && *b.Cost != costLLMTokens:
		r.Reject(path+".cost", costLLMTokens+" or unset, because tpm counts tokens", *b.Cost)
	case validBudget(*tpm):
		b.CostPerMinute, b.Cost = tpm, new(costLLMTokens)
	default:
		r.Reject(path+".tpm", costPerMinuteRule, *tpm)
	}
	b.RPM, b.TPM = nil, nil
}

func validRPM(rpm float64) bool { return rpm/60 >= minRPS && rpm/60 <= maxRPS }
