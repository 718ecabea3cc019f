package fleets

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	inboxMessages = 6  // of each writer
	inboxWatch    = 25 // seconds for which a client follows an inbox
)

// inboxMessage is an appended event.
type inboxMessage struct {
	Type    string `json:"type"`
	State   string `json:"state"`
	ID      string `json:"message_id"`
	Cursor  string `json:"stream_id"`
	Payload struct {
		Key string `json:"idempotent_key"`
	} `json:"payload"`
}

func (t task) inboxName() string { return fmt.Sprint(t.key, ".", t.Seed) }

// useInbox starts a session from four sides at once: a client, a job, a server in the region, and one in any region.
func (t task) useInbox() {
	var sides sync.WaitGroup
	defer sides.Wait()
	for writer, region := range []string{t.key.region(), pick(t.rand, t.regions...)} {
		own := t.newTask(t.key + key(fmt.Sprint(" writer ", writer)))
		own.key = t.key
		sides.Go(func() { own.appendInOrder(fmt.Sprint("w", writer), region) })
	}
	submitter := t.newTask(t.key + " job")
	submitter.key = t.key
	sides.Go(func() {
		j := submitter.newJob("inbox", pick(submitter.rand, quickWork, longWork))
		j.Webhook = "session:" + t.inboxName()
		j.DelayMS = pick(submitter.rand, 0, 5000, 15000)
		submitter.submit(inboxJob, j)
	})
	cursor := firstCursor
	for until := t.now() + inboxWatch; t.now() < until; sleep(0.5) {
		cursor = t.readInbox(t.balance(t.rand, t.key.region(), false), received, cursor, until-t.now())
	}
}

// appendInOrder sends each message until it is acknowledged, and then the next.
func (t task) appendInOrder(writer, region string) {
	for n := range inboxMessages {
		id := fmt.Sprint(writer, "-", n)
		r := request{
			kind: appendMessage, method: "POST", path: "/websocket/messages?session_id=" + t.inboxName(),
			body: must(json.Marshal(map[string]any{"message_id": id, "payload": struct{}{}})),
		}
		for ; ; sleep(1) {
			e := t.roundTrip(t.balance(t.rand, region, false), r)
			e.key = t.key
			e.id = "append:" + id
			if t.record(e).ok() {
				break
			}
			if r.retry = true; t.over.Load() {
				return
			}
		}
		sleep(pick(t.rand, 0, 0.3, 6))
	}
}

// readInbox records the events after a cursor, for a while or to the end of a replay, and returns the new cursor.
func (t task) readInbox(m *member, kind eventKind, cursor string, stay float64) string {
	ctx, cancel := context.WithTimeout(context.Background(), seconds(stay)+time.Millisecond)
	defer cancel()
	note := func(kind eventKind, id, text string) {
		t.record(event{kind: kind, key: t.key, node: m.Name, at: t.now(), id: id, text: text})
	}
	url := fmt.Sprintf("%s/websocket?backend=none&session_id=%s&after=%s", m.URL(), t.inboxName(), cursor)
	c, resp, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: t.client, Subprotocols: subprotocols})
	if err != nil && resp != nil && resp.StatusCode == http.StatusConflict {
		note(gap, "", cursor)
		return firstCursor
	}
	for err == nil {
		var got inboxMessage
		if err = wsjson.Read(ctx, c, &got); got.Type == "event" {
			note(kind, got.ID, got.Payload.Key)
		}
		if got.Cursor != "" {
			cursor = got.Cursor
		}
		if err != nil || kind == replayed && got.State == "replay_complete" {
			c.CloseNow()
			break
		}
	}
	if err != nil {
		note(disconnected, "", err.Error())
	}
	return cursor
}

// auditInboxes reads each inbox at any node of the fleet.
func (w *world) auditInboxes() {
	var readers sync.WaitGroup
	defer readers.Wait()
	for k := range w.inboxKeys() {
		t := w.newTask(k)
		readers.Go(func() { t.readInbox(pick(t.rand, w.running("")...), replayed, firstCursor, clientTimeout) })
	}
}

// recordLost records the inboxes' messages among those of valkey.messages. Only these may be missing afterwards.
func (w *world) recordLost(messages string) {
	for k := range w.inboxKeys() {
		stream := transcript.KeyOf(w.newTask(k).inboxName()).String() // an encrypted one's name has a suffix
		for line := range strings.Lines(messages) {
			if name, id, _ := strings.Cut(line, " "); strings.Contains(name, stream) {
				w.record(event{kind: inLostStore, key: k, at: w.now(), id: strings.TrimSpace(id)})
			}
		}
	}
}

// inboxKeys returns the set of inboxes that have been used so far.
func (w *world) inboxKeys() map[key]bool {
	used := make(map[key]bool)
	for _, e := range ofKind(w.events(), appendMessage, inboxJob) {
		used[e.key] = true
	}
	return used
}

// checkInbox checks that the history has each acknowledged message once and in its writer's order, and the job's result
// once. A client that follows the session gets no message twice, unless it has had to start again.
func (c *checker) checkInbox(events []event) {
	var history, followed []string
	results := 0
	for _, e := range events {
		switch e.kind {
		case gap:
			followed = nil
		case received:
			if slices.Contains(followed, e.id) {
				c.add(aboutSessions, "append-twice", false, e)
			}
			followed = append(followed, e.id)
		case replayed:
			if slices.Contains(history, e.id) {
				c.add(aboutSessions, "append-twice", false, e)
			}
			history = append(history, e.id)
			if e.text == string(e.key) {
				results++
			}
		}
	}
	during := c.faultsAt("", events[0].at, c.healed)
	emptied, last := c.lostStores(during) > 0, make(map[string]int)
	wasInLostStore := func(id string) bool {
		return slices.ContainsFunc(ofKind(events, inLostStore), func(e event) bool { return e.id == id })
	}
	// Both sides of a partition may start the session. Each then gets the other's messages after its own.
	appends := ofKind(events, appendMessage)
	split := len(appends) > 0 && c.faultsAt("", appends[0].at, appends[len(appends)-1].at).include(partitions...)
	for _, e := range filter(appends, event.ok) {
		writer, _, _ := strings.Cut(e.id, "-")
		switch at := slices.Index(history, e.id); {
		case at < 0:
			c.add(aboutSessions, "append-lost", wasInLostStore(e.id) || c.mayLoseDiskTranscripts(during), e)
		case at < last[writer]:
			c.add(aboutSessions, "append-reordered", emptied || split, e, history)
		default:
			last[writer] = at
		}
	}
	if accepted := filter(ofKind(events, inboxJob), event.ok); accepted != nil && results == 0 {
		isResult := func(e event) bool { return strings.HasPrefix(e.id, "job:") }
		lostJob := (emptied && during.include(diskLosses...)) || c.mayBeLost(accepted[0])
		excused := lostJob || slices.ContainsFunc(ofKind(events, inLostStore), isResult)
		c.add(aboutSessions, "result-lost", excused, accepted[0], history)
	}
}
