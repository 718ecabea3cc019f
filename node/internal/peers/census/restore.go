package census

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// ListPath is the route at which a starting member gets the table.
	ListPath = "/internal/cluster/departed"

	// The keys of the stored table.
	entriesKey, listKey, awaitedKey = "census", "departed", "members"
)

// list is the table as a starting node gets it, and as it is stored. v0.9.0 has stored only Node and Members.
type list struct {
	Node    string               `json:"node"`
	Members map[string]departure `json:"members"`
	Entries []Entry              `json:"entries,omitempty"`
	Hour    time.Time            `json:"hour,omitzero"` // in which it was made
}

type departure struct {
	LeftAt   int64 `json:"left_at,omitempty"`
	Graceful bool  `json:"graceful,omitempty"`
}

func (t *Table) list(entries []Entry) list {
	l := list{Node: t.ID, Members: make(map[string]departure), Entries: entries, Hour: time.Now().Truncate(time.Hour)}
	for _, e := range t.members() {
		l.Members[e.ID] = departure{e.LeftAt, e.LeftAt != 0 && !e.MayHold(Work)}
	}
	return l
}

func (t *Table) addList(l list) {
	for _, e := range l.Entries {
		if e.Region == t.Region {
			e.LeftAt = max(e.LeftAt, l.Members[e.ID].LeftAt)
		}
		t.add(e)
	}
	for id, d := range l.Members {
		t.add(Entry{ID: id, Region: t.Region, LeftAt: d.LeftAt, Leaving: d.Graceful})
	}
}

// ServeList serves ListPath.
func (t *Table) ServeList(w http.ResponseWriter, _ *http.Request) {
	httpjson.Write(w, http.StatusOK, t.list(t.Entries()))
}

// Load restores the table of the previous process, and returns its last result of Awaited.
func (t *Table) Load(ctx context.Context) (awaited []string, _ error) {
	t.learned, t.entries = make(chan struct{}), make(map[nodeName]Entry)
	t.loadedAt = time.Now()
	if t.Records == nil {
		return nil, nil
	}
	stored := make(map[string][]byte)
	for _, key := range []string{entriesKey, listKey, awaitedKey} {
		pairs, err := t.Records.ReadPairs(ctx, []byte(key), []byte(key+"\x00"), 1)
		if err != nil {
			return nil, err
		}
		for _, pair := range pairs {
			stored[key] = pair.Value
		}
	}
	var l list
	_ = json.Unmarshal(stored[listKey], &l) // a missing or unreadable value adds nothing
	_ = json.Unmarshal(stored[entriesKey], &l.Entries)
	t.addList(l)
	t.newStore = len(stored[listKey]) == 0
	t.outdated = !l.Hour.IsZero() && time.Since(l.Hour) > TTL
	return strings.Fields(string(stored[awaitedKey])), nil
}

// learn adds the tables of the other members. They replace an outdated one, whose nodes may have left long ago.
func (t *Table) learn(ctx context.Context) {
	t.Cluster.AwaitMembers(ctx)
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	lists, _ := exchange.AskAll(t.Members, func(id string) (l list, _ error) {
		text, err := t.Members.Post(ctx, id, ListPath, nil)
		if err == nil {
			err = json.Unmarshal(text, &l)
		}
		return l, err
	})
	if t.outdated && len(lists) > 0 {
		t.mu.Lock()
		maps.DeleteFunc(t.entries, func(_ nodeName, e Entry) bool { return e.Age(time.Now()) > TTL })
		t.mu.Unlock()
	}
	for _, l := range lists {
		t.addList(l)
	}
}

// save stores the table if it has changed. It leaves out the reports of running nodes, so a stable fleet writes once an hour.
func (t *Table) save(ctx context.Context) {
	entries := t.others()
	if own := t.member(t.ID); own.Former != nil { // the peers may lose their disks too
		entries = append(entries, Entry{ID: t.ID, Region: t.Region, Former: own.Former})
	}
	for i, e := range entries {
		if e.Fresh(time.Now()) && !e.Leaving && e.Evidence == 0 {
			entries[i] = Entry{
				ID: e.ID, Region: e.Region, Address: e.Address, StartedAt: e.StartedAt, Protocol: e.Protocol,
				Unreplicated: e.Unreplicated || e.Uncopied > 0, Store: e.Store, Former: e.Former, AtHolder: e.AtHolder,
			}
		}
	}
	entriesText, _ := json.Marshal(entries) // every field can be encoded
	listText, _ := json.Marshal(t.list(nil))
	pairs := []store.Pair{{Key: []byte(entriesKey), Value: entriesText}, {Key: []byte(listKey), Value: listText}}
	if t.Awaited != nil {
		pairs = append(pairs, store.Pair{Key: []byte(awaitedKey), Value: []byte(strings.Join(t.Awaited(), " "))})
	}
	same := slices.EqualFunc(pairs, t.saved, func(a, b store.Pair) bool { return bytes.Equal(a.Value, b.Value) })
	if !same && t.Records != nil && t.Records.WritePairs(ctx, pairs) == nil {
		t.saved = pairs
	}
}
