package cluster

// Names of the placement algorithms in GET /health.
const (
	rendezvous        = "rendezvous"
	boundedRendezvous = "bounded-load-rendezvous"
)

// Status is the cluster section of GET /health.
type Status struct {
	Self Member `json:"self"`
	// Members is the number of members, including this node. Nodes lists them.
	Members int      `json:"members"`
	Nodes   []Member `json:"nodes"`
	// Algorithm is the name of the algorithm that chooses owners.
	Algorithm string `json:"algorithm"`
	// Provider is the name of the membership provider. The caller of Owners.Status sets it.
	Provider string `json:"provider"`
	State    State  `json:"state"`
	// ActiveUsers and UserCapacity are this node's active tenant count and capacity.
	ActiveUsers  int `json:"active_users"`
	UserCapacity int `json:"user_capacity"`
	// Unsettled explains why the membership is not reliable yet, or why peers reject this node's signature. It is empty
	// otherwise.
	Unsettled string `json:"unsettled,omitempty"`
	// StaleSince is when the node last received membership updates, in Unix ms. It is set only while the node runs on stale
	// membership.
	StaleSince      int64 `json:"stale_since,omitempty"`
	PruneTTLSeconds int   `json:"prune_ttl_seconds"`
	// PrunedMembers is the number of members that are temporarily skipped. PrunedIDs lists them.
	PrunedMembers int      `json:"pruned_members"`
	PrunedIDs     []string `json:"pruned_ids,omitempty"`
	// CoordinationFailures counts the provider's failed calls to the shared coordinator. The caller of Owners.Status sets it.
	CoordinationFailures int64 `json:"coordination_failures"`
	// DifferingIDs lists the members whose configuration differs from this node's. The caller of Owners.Status sets it.
	DifferingIDs []string `json:"differing_ids,omitempty"`
}

// WithoutNames returns the counts and states of s, without the IDs and addresses of members.
func (s Status) WithoutNames() Status {
	s.Self = Member{State: s.Self.State}
	s.Nodes = []Member{}
	s.PrunedIDs = nil
	s.DifferingIDs = nil
	if s.Unsettled != "" { // the reason may name a member or a server
		s.Unsettled = "the membership has not settled"
	}
	return s
}

// Status returns the current cluster status.
func (o *Owners) Status() Status {
	r, pruned := o.candidates.view.Roster(), o.Pruned()
	s := Status{
		Self: r.Self, Members: len(r.Members), Nodes: r.Members, Algorithm: rendezvous, State: r.Self.State,
		ActiveUsers: r.Self.ActiveTenants, UserCapacity: r.Self.Weight(), Unsettled: errorText(o.unsettled(r)),
		PruneTTLSeconds: int(o.pruned.ttl.Seconds()), PrunedMembers: len(pruned), PrunedIDs: pruned,
	}
	if !r.Stale.IsZero() {
		s.StaleSince = r.Stale.UnixMilli()
	}
	if o.placement != nil {
		s.Algorithm = boundedRendezvous
	}
	return s
}
