package regionkeys

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Path is the route at which a node takes records, and serves its members' lookups.
const Path = "/internal/regions/keys"

// memberTimeout bounds a request to another member.
const memberTimeout = 2 * time.Second

// message is the request and the response at Path.
type message struct {
	// From and Parts are a request that carries records. Any node of a region passes the parts on to their members.
	From  sender          `cbor:"1,keyasint,omitzero"`
	Parts map[string]part `cbor:"2,keyasint,omitempty"`
	// Marks and Members are its response. Marks lacks the members that have not stored their parts.
	Marks   map[string]mark  `cbor:"3,keyasint,omitempty"`
	Members []cluster.Member `cbor:"4,keyasint,omitempty"`

	// Find is a member's request for the records of a key hash. Found and Incomplete are its response.
	Find       []byte       `cbor:"5,keyasint,omitempty"`
	Found      []store.Pair `cbor:"6,keyasint,omitempty"`
	Incomplete []string     `cbor:"7,keyasint,omitempty"`
}

// part is what a request has for one member.
type part struct {
	Records []byte `cbor:"1,keyasint,omitempty"`
	// Mark replaces the member's mark if that is After. It is zero while the member may lack earlier records.
	After mark `cbor:"2,keyasint,omitzero"`
	Mark  mark `cbor:"3,keyasint,omitzero"`
}

// ServeHTTP serves Path. The caller must have checked that another node has sent the request.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request message) (message, error) {
		if request.Find != nil {
			return s.findHere(r.Context(), request.Find)
		}
		return s.receive(r.Context(), request)
	})
}

func (s *Service) receive(ctx context.Context, request message) (response message, _ error) {
	if s.Pairs == nil || !s.Takes(request.From.Region) {
		return response, nil
	}
	if s.Cluster != nil {
		if err := s.Cluster.Settled(); err != nil {
			return response, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	ids := slices.Collect(maps.Keys(request.Parts))
	response.Marks, _ = exchange.AskAll(exchange.List{IDs: ids}, func(id string) (mark, error) {
		if id == s.NodeID {
			return s.store(ctx, request.From, request.Parts[id])
		}
		got, err := s.askMember(ctx, id, message{From: request.From, Parts: map[string]part{id: request.Parts[id]}})
		at, stored := got.Marks[id]
		if err == nil && !stored {
			err = errNotStored
		}
		return at, err
	})
	response.Members = s.members()
	return response, nil
}

var errNotStored = errors.New("the member has not stored the records")

// store writes this node's part, and notes whether the node is in step with the sender.
func (s *Service) store(ctx context.Context, from sender, p part) (at mark, err error) {
	switch {
	case len(p.Records)%recordBytes != 0, s.Full():
		err = errNotStored
	default:
		at, err = s.table.write(ctx, from, p)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && p.Mark != (mark{}) && at == p.Mark {
		delete(s.lagging, from)
	} else {
		s.lagging[from] = time.Now()
	}
	return at, err
}

func (s *Service) askMember(ctx context.Context, id string, request message) (message, error) {
	if s.Cluster == nil || !s.Cluster.Serves(id) {
		return message{}, errors.ErrUnsupported
	}
	return exchange.Send(ctx, s.Cluster, id, Path, request)
}

// members returns the members of this region that own tenants.
func (s *Service) members() (active []cluster.Member) {
	if s.Cluster == nil {
		return []cluster.Member{{ID: s.NodeID, State: cluster.Active}}
	}
	for _, m := range s.Cluster.Members() {
		if m.State == cluster.Active {
			active = append(active, cluster.Member{ID: m.ID, State: m.State, Capacity: m.Capacity})
		}
	}
	return active
}
