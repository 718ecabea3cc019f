package fleetjobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/gather"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/cborcodec"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// GroupsPath is where a node serves a groupRequest.
const GroupsPath = "/internal/groups"

const (
	// groupTimeout is how long a search waits for a member. With a region's margin, it is half of the time that a
	// forwarding node waits for the submission of a follower.
	groupTimeout = 3 * time.Second
	// resultsTimeout limits the transfer of results from one peer.
	resultsTimeout = 5 * time.Minute
)

// groupRequest is a request to a member or a region. It has one of Search, Cancel and Results.
type groupRequest struct {
	// Scope is Node for a member, and Region for another region.
	Scope  fanout.Scope   `cbor:"1,keyasint"`
	Search []groups.Query `cbor:"2,keyasint,omitempty"`
	Cancel []groups.Mark  `cbor:"3,keyasint,omitempty"`
	// Results lists finished members of Group.
	Results []job.ID   `cbor:"4,keyasint,omitempty"`
	Group   groups.Ref `cbor:"5,keyasint,omitzero"`
}

// Poster reaches the other members, or the other regions.
type Poster interface {
	PostAndRead(ctx context.Context, id, path string, body []byte, read func(status int, body io.Reader) error) error
}

// Absence says what a member that does not respond means for the groups of one user.
type Absence int

// The absences.
const (
	// Replaced means that other nodes have its jobs, as far as any has.
	Replaced Absence = iota
	// Unlikely means that it has no unfinished job of the user. It delays a group only if that lacks known members.
	Unlikely
	// CutOff is Unlikely, except that it may run, and accept jobs of any user. It delays its own region's followers.
	CutOff
	// Possible means that it may have unfinished jobs of the user.
	Possible
)

// GroupPeers implements groups.Peers, and serves the requests of the peers. It is safe for concurrent use.
type GroupPeers struct {
	Local *groups.Service
	Peers *fanout.Peers
	// Members is nil without a cluster, and Regions without other regions.
	Members Poster
	Regions *redirect.Router
	// Judge returns the absence of a member that does not respond, for each groups.Ref.Tenant.
	Judge func(ctx context.Context, id string) func(tenant uint64) Absence
	// Moving reports whether a job may have just left this node or its region.
	Moving func() bool

	searches gather.Groups[struct{}, *groupSearch]
}

// groupSearch is a query that travels with the others of the same moment.
type groupSearch struct {
	query groups.Query
	found chan groups.View
}

// errNoGroupsThere is the error of a node of v0.13.0, which has no job of a group.
var errNoGroupsThere = errors.New("it has no groups")

// Search implements groups.Peers.
func (p *GroupPeers) Search(ctx context.Context, q groups.Query) groups.View {
	own := &groupSearch{query: q, found: make(chan groups.View, 1)}
	if all := p.searches.Join(struct{}{}, own); all != nil {
		queries := make([]groups.Query, len(all))
		for i, s := range all {
			queries[i] = s.query
		}
		go func() { // it ends within groupTimeout
			for i, v := range p.search(context.WithoutCancel(ctx), fanout.Fleet, queries) {
				all[i].found <- v
			}
		}()
	}
	select {
	case v := <-own.found:
		return v
	case <-ctx.Done():
		return groups.View{Absent: []string{fanout.UnknownMembers}}
	}
}

// search returns what the other nodes in a scope have, for each query.
func (p *GroupPeers) search(ctx context.Context, scope fanout.Scope, queries []groups.Query) []groups.View {
	result := askAboutGroups[[]groups.View](ctx, p, scope, groupRequest{Search: queries})
	views := make([]groups.View, len(queries))
	add := func(at groups.Peer, got []groups.View) {
		for i, v := range got[:min(len(got), len(views))] {
			for m := range v.Members {
				v.Members[m].At = at
			}
			views[i].Add(v)
		}
	}
	for id, got := range result.Members {
		add(groups.Peer{Node: id}, got)
	}
	for name, got := range result.Regions {
		add(groups.Peer{Region: name}, got)
	}
	for i := range views {
		views[i].Moving = views[i].Moving || p.Moving()
	}
	for _, m := range result.Missing {
		// A region delays only the groups that are known to have members there.
		absenceFor := func(uint64) Absence { return Unlikely }
		if m.Node != "" {
			absenceFor = p.Judge(ctx, m.Node)
		}
		for i, q := range queries {
			absence := absenceFor(q.Group.Tenant)
			switch {
			case absence == Replaced:
			case absence == Possible, absence == CutOff && scope == fanout.Fleet:
				views[i].Absent = append(views[i].Absent, m.String())
			default:
				views[i].Silent = append(views[i].Silent, m.String())
			}
		}
	}
	return views
}

// Cancel implements groups.Peers.
func (p *GroupPeers) Cancel(ctx context.Context, marks []groups.Mark) groups.Applied {
	return p.cancel(ctx, fanout.Fleet, marks)
}

func (p *GroupPeers) cancel(ctx context.Context, scope fanout.Scope, marks []groups.Mark) (total groups.Applied) {
	result := askAboutGroups[groups.Applied](ctx, p, scope, groupRequest{Cancel: marks})
	for _, applied := range result.All() {
		total.Add(applied)
	}
	total.Missed = append(total.Missed, fanout.Names(result.Missing)...)
	return total
}

// askAboutGroups sends a request to the other nodes in a scope.
func askAboutGroups[R any](ctx context.Context, p *GroupPeers, scope fanout.Scope, q groupRequest) fanout.Result[R] {
	ask := func(ctx context.Context, to groups.Peer) (got R, err error) {
		err = p.post(ctx, to, q, func(body io.Reader) error { return decodeGroups(body, &got) })
		if errors.Is(err, errNoGroupsThere) && to.Node != "" { // another node of a region may have groups
			err = nil
		}
		return got, err
	}
	result, _ := fanout.Ask(ctx, p.Peers, fanout.Request[R]{ // only Self can fail
		Scope: scope, Timeout: groupTimeout, Results: q.Cancel == nil,
		Member: func(ctx context.Context, id string) (R, error) { return ask(ctx, groups.Peer{Node: id}) },
		Region: func(ctx context.Context, name string) (R, error) { return ask(ctx, groups.Peer{Region: name}) },
	})
	return result
}

func (p *GroupPeers) post(ctx context.Context, to groups.Peer, q groupRequest, read func(io.Reader) error) error {
	via, id := p.Members, to.Node
	q.Scope = fanout.Node
	if to.Region != "" {
		p.Regions.Recheck(ctx, to.Region)
		via, id = exchange.Regions{Router: p.Regions}, to.Region
		q.Scope = fanout.Region
	}
	return via.PostAndRead(ctx, id, GroupsPath, cborcodec.Encode(q), func(status int, body io.Reader) error {
		switch status {
		case http.StatusOK:
			return read(body)
		case http.StatusNotFound:
			return errNoGroupsThere
		}
		return fmt.Errorf("%s responded with status %d", id, status)
	})
}

// decodeGroups reads a message whose lists are as long as a group is.
func decodeGroups(r io.Reader, v any) error {
	mode, err := cbor.DecOptions{MaxArrayElements: math.MaxInt32}.DecMode()
	if err != nil {
		return err
	}
	return mode.NewDecoder(r).Decode(v)
}

// WriteResults implements groups.Peers.
func (p *GroupPeers) WriteResults(ctx context.Context, group groups.Ref, members []groups.Member, w io.Writer) error {
	byPeer := make(map[groups.Peer][]job.ID)
	for _, m := range members {
		byPeer[m.At] = append(byPeer[m.At], m.ID)
	}
	for at, ids := range byPeer {
		ctx, cancel := context.WithTimeout(ctx, resultsTimeout)
		err := p.post(ctx, at, groupRequest{Results: ids, Group: group}, func(body io.Reader) error {
			_, err := io.Copy(w, body)
			return err
		})
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// ServeHTTP serves GroupsPath.
func (p *GroupPeers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q groupRequest
	if err := decodeGroups(r.Body, &q); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the body must be a message in CBOR: "+err.Error())
		return
	}
	ctx := r.Context()
	if q.Scope != fanout.Region {
		q.Scope = fanout.Node
	}
	switch {
	case q.Cancel != nil:
		ctx = context.WithoutCancel(ctx)
		var total groups.Applied
		members := chans.Go(func() { total = p.cancel(ctx, q.Scope, q.Cancel) })
		own, _ := p.Local.Apply(ctx, q.Cancel) // own says that it has missed jobs
		<-members
		total.Add(own)
		cborcodec.Respond(w, total)
	case q.Results != nil:
		_ = p.Local.WriteResults(ctx, q.Group, p.locate(ctx, q), w) // the peer notices which results it lacks
	default:
		cborcodec.Respond(w, p.searchHere(ctx, q.Scope, q.Search))
	}
}

// searchHere is search with this node's own part.
func (p *GroupPeers) searchHere(ctx context.Context, scope fanout.Scope, queries []groups.Query) []groups.View {
	views := make([]groups.View, len(queries))
	for i, q := range queries {
		views[i] = p.Local.Part(ctx, q)
	}
	for i, v := range p.search(ctx, scope, queries) {
		views[i].Add(v)
	}
	return views
}

// locate returns the members whose results a peer has asked for, as far as the request's scope has them.
func (p *GroupPeers) locate(ctx context.Context, q groupRequest) []groups.Member {
	wanted := make(map[job.ID]bool, len(q.Results))
	for _, id := range q.Results {
		wanted[id] = true
	}
	found := p.searchHere(ctx, q.Scope, []groups.Query{{Group: q.Group}})[0].Members
	return slices.DeleteFunc(found, func(m groups.Member) bool {
		if !wanted[m.ID] || !m.Status.Ended() {
			return true
		}
		delete(wanted, m.ID) // another node may have a copy
		return false
	})
}
