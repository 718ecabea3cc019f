package failover

import (
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// statusV0130 is the part of a status in which v0.13.0, which has no table, sends and receives the records.
type statusV0130 struct {
	Records map[string]record `json:",omitempty"`
	// Protocol is the sender's version, unless that wants the records in the response.
	Protocol protocol.Version `json:",omitempty"`
}

// withRecordsV0130 adds the records to a status if its receiver lacks the table.
func (s *Service) withRecordsV0130(st status, receiver protocol.Version) status {
	if receiver.Has(protocol.Table) {
		st.Protocol = protocol.Current
	} else {
		st.Records = s.Records.all()
	}
	return st
}

func (s *Service) mergeRecordsV0130(st status) {
	for region, r := range st.Records {
		r.DroppedFor = 0 // it is the sender's own
		s.Records.table.Merge(r.versions(region)...)
	}
}

// runsV0130 reports whether a responding node of a region sends no records of its idempotency keys.
func (s *Service) runsV0130(region string) bool {
	lacks := func(n redirect.Node) bool { return !n.Protocol.Has(protocol.RegionKeys) }
	return slices.ContainsFunc(s.Router.Responding()[region], lacks)
}
