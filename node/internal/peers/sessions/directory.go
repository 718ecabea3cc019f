package sessions

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	directoryPath = "/internal/transcripts/directory"
	// listInterval is how often a place's list is read again, which drops its expired sessions.
	listInterval = 10 * time.Minute
	// listSettle is when the list of a place that has returned is read a second time. Until both sides have noticed the
	// return, either may start a session that the other has.
	listSettle = 10 * time.Second
	// listRetry is the wait after a place has not given its list.
	listRetry = 5 * time.Second
	// listPage fits into a response.
	listPage = 100_000
	// announcedTime is how long an announcement overrules a list, which may have been made before it.
	announcedTime = time.Minute
	// formerTime is how long the sessions of a place that is gone are remembered: as long as a chat is kept.
	formerTime = 30 * 24 * time.Hour
)

// fate is what the directories say of a session that no place has reported. The highest one counts.
type fate uint8

const (
	isNew  fate = iota
	lost        // its place has been given up, or has another disk
	unsure      // a place is absent, and no node has its list
	hidden      // its place is absent, and has not been given up or has a copy of it
)

// entry says that a place has a session. In a region's answer, it has the Fate instead. A lost session has no Place.
type entry struct {
	Key   transcript.Key
	Place string
	Fate  fate
	// Disk is the place's Config.DiskID at that time, or 0.
	Disk uint64 `cbor:",omitempty"`
	// Copied means that the sender holds a copy, which a takeover will continue.
	Copied bool `cbor:",omitempty"`
}

// directory holds which sessions each place has: this node, each member, and each other region under regionPlace. A
// place announces a session when it starts or receives one, and its whole list is read when this node first reaches it.
// It is only consulted about places that do not respond, so an outdated entry at worst delays or marks a session.
type directory struct {
	mu     sync.Mutex // guards the fields below
	places map[string]*holdings
	// lost has the Unix second in which each lost session was noticed, by shortKey.
	lost        map[uint64]int64
	lostChanged bool
}

type holdings struct {
	sessions map[uint64]int64 // the Unix second of the announcement, or 0, by shortKey
	listedAt time.Time        // zero until the whole list has been read
	disk     uint64           // 0 if unknown
}

func regionPlace(region string) string { return membership.RegionSeparator + region }

func shortKey(key transcript.Key) uint64 { return binary.BigEndian.Uint64(key[:]) }

func (d *directory) of(place string) *holdings {
	if d.places == nil {
		d.places = make(map[string]*holdings)
	}
	if d.places[place] == nil {
		d.places[place] = &holdings{sessions: make(map[uint64]int64)}
	}
	return d.places[place]
}

func (d *directory) add(place string, keys []transcript.Key) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, key := range keys {
		for _, other := range d.places {
			delete(other.sessions, shortKey(key))
		}
		d.found(shortKey(key))
		d.of(place).sessions[shortKey(key)] = time.Now().Unix()
	}
}

// replace takes a place's whole list, which was requested at began.
func (d *directory) replace(place string, list []uint64, began time.Time) {
	sessions := make(map[uint64]int64, len(list))
	for _, short := range list {
		sessions[short] = 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, short := range list {
		d.found(short)
	}
	h := d.of(place)
	for short, announcedAt := range h.sessions {
		if announcedAt >= began.Add(-announcedTime).Unix() {
			sessions[short] = announcedAt
		}
	}
	h.sessions = sessions
	h.listedAt = began
	maps.DeleteFunc(d.places, func(_ string, h *holdings) bool {
		return !h.listedAt.IsZero() && time.Since(h.listedAt) > formerTime
	})
}

func (d *directory) forget(place string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.places, place)
}

// find returns the entries for some sessions, and the places whose whole list is known.
func (d *directory) find(keys []transcript.Key) (found []entry, listed []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for place, h := range d.places {
		for _, key := range keys {
			if _, has := h.sessions[shortKey(key)]; has {
				found = append(found, entry{Key: key, Place: place, Disk: h.disk})
			}
		}
		if !h.listedAt.IsZero() {
			listed = append(listed, place)
		}
	}
	for _, key := range keys {
		if _, isLost := d.lost[shortKey(key)]; isLost {
			found = append(found, entry{Key: key})
		}
	}
	return found, listed
}

// list returns the sessions of some places from a shortKey on, in order. It fails if a place's list is not known.
func (d *directory) list(places []string, from uint64) (list []uint64, _ error) {
	d.mu.Lock()
	for _, place := range places {
		if d.of(place).listedAt.IsZero() {
			d.mu.Unlock()
			return nil, errors.New("the list of sessions is not complete yet")
		}
		list = slices.AppendSeq(list, maps.Keys(d.of(place).sessions))
	}
	d.mu.Unlock()
	slices.Sort(list)
	start, _ := slices.BinarySearch(list, from)
	return slices.Compact(list[start:]), nil
}

// fateOf joins what the members and the regions say of a session, and names the place that decides. withRegions means
// that the other regions were searched.
func fateOf(key transcript.Key, members, regions answers, withRegions bool) (worst fate, at string) {
	raise := func(f fate, place string) {
		if f > worst {
			worst = f
			at = strings.TrimPrefix(place, membership.RegionSeparator)
		}
	}
	places, listed := maps.Clone(members), make(map[string]bool)
	for region, a := range regions {
		places[regionPlace(region)] = a
		for _, e := range a.Entries {
			if e.Key == key {
				raise(e.Fate, region)
			}
		}
	}
	for _, a := range members {
		for _, place := range a.Listed {
			listed[place] = true
		}
		for _, e := range a.Entries {
			holder, asked := places[e.Place]
			switch isRegion := strings.HasPrefix(e.Place, membership.RegionSeparator); {
			case e.Key != key, isRegion && !withRegions:
			case e.Disk != 0 && holder.Disk != 0 && e.Disk != holder.Disk:
				raise(lost, e.Place)
			case asked && holder.silentSince.IsZero(): // it has been deleted, or has expired
			case holder.mayHideTranscripts(), asked && e.Copied:
				raise(hidden, e.Place)
			default:
				raise(lost, e.Place)
			}
		}
	}
	for place, a := range places {
		if a.mayHideTranscripts() && !a.Incomplete && !listed[place] {
			raise(unsure, place)
		}
	}
	return worst, at
}

// directoryMessage is the request and the response at directoryPath.
type directoryMessage struct {
	// Place announces that it has the sessions in Keys. If it is empty, the message asks for the List from a key on.
	Place string
	Keys  []transcript.Key
	From  uint64
	// WholeRegion makes the message one for all members.
	WholeRegion bool
	List        []uint64
	// Disk is the Config.DiskID of the member that announces or lists.
	Disk uint64 `cbor:",omitempty"`
}

// announce tells the other nodes that this one has some transcripts. It waits only for the members.
func (s *Service) announce(keys ...transcript.Key) {
	s.directory.add(s.NodeID, keys)
	go s.toRegions.search(keys...)
	s.toMembers.search(keys...)
}

func (s *Service) announceToMember(ctx context.Context, id string, keys []transcript.Key) (answer, error) {
	m := directoryMessage{Place: s.NodeID, Keys: keys, Disk: s.DiskID}
	_, err := exchange.Send(ctx, s.Members, id, directoryPath, m)
	return answer{}, err
}

func (s *Service) announceToRegion(ctx context.Context, region string, keys []transcript.Key) (answer, error) {
	m := directoryMessage{Place: regionPlace(s.Region), Keys: keys, WholeRegion: true}
	_, err := exchange.Send(ctx, s.Regions, region, directoryPath, m)
	return answer{}, err
}

func (s *Service) serveDirectory(r *http.Request, m directoryMessage) (response directoryMessage, err error) {
	if m.Place == "" {
		places := []string{s.NodeID}
		if m.WholeRegion && !s.shared() {
			places = slices.AppendSeq(s.memberIDs(), maps.Keys(s.Members.Departures()))
		}
		list, err := s.directory.list(places, m.From)
		return directoryMessage{List: list[:min(len(list), listPage)], Disk: s.DiskID}, err
	}
	s.directory.observeDisk(m.Place, m.Disk)
	if !strings.HasPrefix(m.Place, membership.RegionSeparator) && !s.hasOwnStore(m.Place) {
		m.Place = s.NodeID
	}
	held, _ := s.directory.find(m.Keys)
	for _, e := range held {
		if e.Place == s.NodeID && m.Place != s.NodeID { // it has moved, or both have started it
			s.reportedSplits.Store(e.Key, nil)
		}
	}
	s.directory.add(m.Place, m.Keys)
	if m.WholeRegion {
		ctx, cancel := context.WithTimeout(r.Context(), memberTimeout)
		defer cancel()
		m.WholeRegion = false
		exchange.AskAll(s.Members, func(id string) (directoryMessage, error) {
			return exchange.Send(ctx, s.Members, id, directoryPath, m)
		})
	}
	return response, nil
}

// lister reads the lists that are due. One goroutine uses it.
type lister struct {
	*Service
	due        map[string]time.Time
	readBefore map[string]bool // since the place was last absent
	enrolledAt time.Time
}

// refresh returns this node's sessions that another place lists too.
func (l *lister) refresh(ctx context.Context) (doubled []transcript.Key) {
	if l.shared() && time.Since(l.enrolledAt) >= enrollInterval {
		if !l.enroll(ctx) {
			return nil
		}
		l.enrolledAt = time.Now()
	}
	if len(l.regionIDs()) == 0 && l.hasOnlyValkey() {
		return nil
	}
	reads := l.dueReads(ctx)
	began := time.Now()
	lists, failed := exchange.AskAll(exchange.List{IDs: slices.Collect(maps.Keys(reads))},
		func(place string) ([]uint64, error) { return reads[place]() })
	if l.shared() && len(lists) > 0 { // a region enrolls before it has a list
		if !l.enroll(ctx) {
			return nil
		}
		maps.DeleteFunc(lists, func(place string, _ []uint64) bool { return !l.hasOwnStore(place) })
	}
	for _, place := range failed {
		l.due[place] = time.Now().Add(listRetry)
	}
	for place, list := range lists {
		l.directory.replace(place, list, began)
		l.due[place] = began.Add(listInterval)
		if !l.readBefore[place] {
			l.due[place] = began.Add(listSettle)
		}
		l.readBefore[place] = true
	}
	if len(lists) == 0 && began.Before(l.due[l.NodeID]) {
		return nil
	}
	for _, key := range l.listOwn(ctx) {
		for _, list := range lists {
			if _, found := slices.BinarySearch(list, shortKey(key)); found {
				doubled = append(doubled, key)
			}
		}
	}
	return doubled
}

// dueReads returns a function for each place whose list is due.
func (l *lister) dueReads(ctx context.Context) map[string]func() ([]uint64, error) {
	reads := make(map[string]func() ([]uint64, error))
	present := map[string]bool{l.NodeID: true}
	plan := func(place string, peers Peers, id string, searched *searcher) {
		_, silent := searched.silentSince(id)
		if present[place] = !silent; !silent && !time.Now().Before(l.due[place]) {
			reads[place] = func() ([]uint64, error) { return l.readList(ctx, peers, id, place != id) }
		}
	}
	for _, region := range l.regionIDs() {
		plan(regionPlace(region), l.Regions, region, l.regions)
	}
	for _, id := range l.Members.PeerIDs() {
		if l.hasOwnStore(id) {
			plan(id, l.Members, id, l.members)
		} else {
			l.directory.forget(id) // it may have moved its transcripts to Valkey
		}
	}
	maps.DeleteFunc(l.due, func(place string, _ time.Time) bool { return !present[place] }) // it is read when it returns
	maps.DeleteFunc(l.readBefore, func(place string, _ bool) bool { return !present[place] })
	return reads
}

func (l *lister) listOwn(ctx context.Context) (keys []transcript.Key) {
	if l.unsettled() != nil {
		return nil
	}
	began := time.Now()
	own, err := l.Finder.List(ctx)
	if err != nil {
		l.due[l.NodeID] = time.Now().Add(listRetry)
		return nil
	}
	list := make([]uint64, len(own))
	for i := range own {
		keys = append(keys, own[i].Key)
		list[i] = shortKey(own[i].Key)
	}
	l.directory.replace(l.NodeID, list, began)
	l.due[l.NodeID] = began.Add(listInterval)
	return keys
}

func (l *lister) readList(ctx context.Context, peers Peers, id string, wholeRegion bool) (list []uint64, _ error) {
	for request := (directoryMessage{WholeRegion: wholeRegion}); ; request.From = list[len(list)-1] + 1 {
		ctx, cancel := context.WithTimeout(ctx, regionTimeout)
		m, err := exchange.Send(ctx, peers, id, directoryPath, request)
		cancel()
		if !wholeRegion {
			l.directory.observeDisk(id, m.Disk)
		}
		if list = append(list, m.List...); err != nil || len(m.List) < listPage {
			return list, err
		}
	}
}
