package pool

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/models/refusals"
	"github.com/aquifer-fleet/aquifer/node/internal/models/stall"
	"github.com/aquifer-fleet/aquifer/node/internal/pool/outlier"
	"github.com/aquifer-fleet/aquifer/node/internal/web/stickycookie"
)

// pool holds the members of one pool, sorted by ID. Picking a member takes linear time.
type pool struct {
	sharing quota.Sharing // which of the members' API keys and models share a quota

	members     []*member
	removed     []*member // former static members that still have unanswered calls
	passedCheck bool      // a member has passed a health check
	sticky      bool
	inFlight    int       // also at members that have left
	waiting     []*waiter // the requests that have a permit but no member yet, oldest first
	// blocked is set if the queue holds a call for which no member had room, and so must learn of the next change.
	blocked bool
	// servesModels is set once the members' model lists are needed.
	servesModels bool
	issuers      issuers.Table
	work         work
	prompts      promptcache.Scheduler
	cases        refusals.Cases
	silences     stall.Times
	outliers     outlier.Site
	picks        int // counts the requests for preferredBesideSlow

	ready            []*member // the buffer of options.ready
	peersBuffer      []*member // for pickByCache
	candidatesBuffer []promptcache.Candidate

	serviceTime     time.Duration // moving average at the local members; 0 before the first success
	regionsWantedAt time.Time     // when a call last found no local member that is up and has room
}

// index returns the position of a member, or the position at which to insert it.
func (p *pool) index(id string) (int, bool) {
	return slices.BinarySearchFunc(p.members, id, func(m *member, id string) int { return strings.Compare(m.id, id) })
}

// find returns the member with the given ID, or nil.
func (p *pool) find(id string) *member {
	if i, ok := p.index(id); ok {
		return p.members[i]
	}
	return nil
}

// add inserts a new member. The member starts at the current virtual time, with neither credit nor debt.
func (p *pool) add(m *member) {
	sum := sha256.Sum256([]byte(m.id))
	m.seed = binary.BigEndian.Uint64(sum[:])
	m.tag = stickycookie.Tag(m.seed)
	m.account = issuers.AccountOf(m.id, "") // until configure, for a static member
	i, _ := p.index(m.id)
	p.members = slices.Insert(p.members, i, m)
}

// remove removes a member, if the pool has it.
func (p *pool) remove(id string) {
	if i, ok := p.index(id); ok {
		p.members = slices.Delete(p.members, i, i+1)
	}
}
