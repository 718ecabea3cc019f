package valkeylog

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

var chats = transcript.Retention{
	MaxEntries: 10, TTL: time.Hour, Chats: transcript.ChatRetention{TTL: 24 * time.Hour, AnyNumber: true, AnySize: true},
}

// result is the batch of a job's result, which is a minute old.
func result(job int, text string) transcript.Batch {
	e := event(fmt.Sprint(protocol.PrefixJob, job), text)
	e.RecordedAt = time.Now().Add(-time.Minute).UnixMilli()
	return transcript.Batch{Entries: []transcript.Entry{e}, Unique: true, Chat: true}
}

func calls(server *valkeytest.Server, command string) int {
	stats, _ := server.Do("INFO", "commandstats").ToString()
	_, stats, _ = strings.Cut(stats, "cmdstat_"+command+":calls=")
	stats, _, _ = strings.Cut(stats, ",")
	n, _ := strconv.Atoi(stats)
	return n
}

func TestReadResultsMakeRoomForUnreadOnes(t *testing.T) {
	for _, policy := range []string{"noeviction", "volatile-lru"} {
		t.Run(policy, func(t *testing.T) {
			server := startSmall(t, "--maxmemory-policy", policy)
			s := startWith(t, server.URL(), chats)
			for job := range 40 {
				for user := range 10 {
					r := appendWhenRoom(t, s, fmt.Sprint(user), result(job, kilobytes(30)))
					if user > 0 {
						s.MarkRead(t.Context(), fmt.Sprint(user), r.At(r.Newest))
					}
				}
			}
			valkeytest.Until(t, func() error {
				if state := mustOpen(t, s, "9"); state.Oldest < 10 || state.Oldest > 30 {
					return fmt.Errorf("an inbox that was read has %+v", state.Bounds)
				}
				return nil
			})
			if state := mustOpen(t, s, "0"); state.Oldest != 1 || state.Newest != 40 {
				t.Errorf("the unread inbox has %+v", state.Bounds)
			}
		})
	}
}

func TestRoomOfAServer(t *testing.T) {
	for _, tt := range []struct {
		memory            serverMemory
		transcripts, want int64
	}{
		{serverMemory{600, 1000, true}, 600, 450}, {serverMemory{600, 1000, true}, 400, 250},
		{serverMemory{900, 1000, true}, 500, 75}, {serverMemory{990, 1000, true}, 20, 62},
		{serverMemory{900, 1000, false}, 300, 450},
		{serverMemory{used: 4 * fixedBudget}, fixedBudget, fixedBudget / 10 * 9},
	} {
		if got := tt.memory.room(tt.transcripts); got != tt.want {
			t.Errorf("%+v: got %d", tt, got)
		}
	}
}

func TestChatFollowsATTLThatIsSetLater(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	mustAppend(t, startWith(t, server.URL(), chats), "s", result(1, ""))
	mustAppend(t, startWith(t, server.URL(), lasting), "s", result(2, ""))
	if ttl, _ := server.Do("TTL", streamOfS).AsInt64(); ttl > 3600 {
		t.Errorf("the chat lasts %d s", ttl)
	}
}

func TestServersAppendsUseTheShortScript(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	s, other := startWith(t, server.URL(), chats), startWith(t, server.URL(), chats)
	unhurried := func(job int, want transcript.Outcome) {
		t.Helper()
		s.appendWriters.until = time.Now().Add(time.Hour) // however slow the machine is
		if w := s.appendWriters.writers["s"]; w != nil {
			w.permit.until = s.appendWriters.until
		}
		if got := mustAppend(t, s, "s", result(job, "")).Outcomes[0]; got != want {
			t.Fatalf("job %d: got %+v, want %+v", job, got, want)
		}
	}
	s.appendWriters.writers = make(map[string]*writer)
	for job := range uint64(50) {
		unhurried(int(job), transcript.Outcome{Seq: job + 1})
	}
	if checked := calls(server, "time"); checked != 1 {
		t.Errorf("%d of 50 appends ran append.lua", checked)
	}
	mustAppend(t, other, "s", batch(command("c", "")))
	unhurried(50, transcript.Outcome{Seq: 52})
	unhurried(7, transcript.Outcome{Seq: 8, Duplicate: true})
	unhurried(51, transcript.Outcome{Seq: 53})
	if state := mustOpen(t, s, "s"); state.Queued != 1 {
		t.Errorf("an append has claimed the command: %+v", state)
	}
}

func TestTranscriptsOfTheLastReleaseAreListedAndThenIndexed(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	s := New(startWith(t, server.URL(), lasting).cfg) // it does not run
	var upgrading atomic.Bool
	s.cfg.HasEarlierWriters = upgrading.Load
	earlier := func(session string) {
		head := s.keysOf(transcript.KeyOf(session))[1]
		server.Do("HSET", head, "epoch", "7", "newest", "0", "claimed", "0", "session", session)
		server.Do("EXPIRE", head, "3600")
	}
	expect := func(want int) {
		t.Helper()
		if page, _, err := s.ListUser(t.Context(), "ada", "", 10); len(page) != want || err != nil {
			t.Fatalf("got %d sessions and %v, want %d", len(page), err, want)
		}
	}
	earlier("user:ada:1")
	earlier("user:bob:1")
	expect(2)
	s.completeIndex(t.Context(), false)
	expect(1)
	upgrading.Store(true)
	earlier("user:ada:2")
	expect(3)
	upgrading.Store(false)
	s.completeIndex(t.Context(), true)
	expect(2)

	s.Delete(t.Context(), transcript.KeyOf("user:bob:1"))
	if n, _ := server.Do("EXISTS", s.userKeys("bob")[0]).AsInt64(); n != 0 {
		t.Error("the index still has a deleted user")
	}
}

// startDisk returns a store whose transcript "s" has trimmed entries, a jump, and commands in each state.
func startDisk(t *testing.T) (disk *pebblelog.Store) {
	fs := vfs.NewMem()
	for restarts := range 2 {
		disk = pebblelog.New(pebblelog.Config{Dir: "db", FS: fs, Retention: transcript.Retention{MaxEntries: 1100, TTL: time.Hour}})
		stop := runUntilStopped(t, disk.Run)
		b := claim(command(fmt.Sprint("claimed", restarts), ""))
		for job := range 1200 {
			b.Entries = append(result(1200*restarts+job, "").Entries, b.Entries...)
		}
		b.Unique, b.Chat = true, true
		disk.Append(t.Context(), "s", b)
		if restarts == 0 {
			stop()
		}
	}
	b := batch(command("queued", "text"))
	b.Swap = &transcript.Swap{New: "connections"}
	if _, err := disk.Append(t.Context(), "s", b); err != nil {
		t.Fatal(err)
	}
	return disk
}

func TestImportedTranscriptEqualsTheOneOnTheDisk(t *testing.T) {
	t.Parallel()
	disk := startDisk(t)
	h, _ := disk.Header(t.Context(), transcript.KeyOf("s"))
	observe := func(s transcript.Store) (all []any) {
		state, err := s.Open(t.Context(), "s")
		for _, seq := range []uint64{0, 2000} {
			page, err := s.Read(t.Context(), "s", state.At(seq), 1000)
			all = append(all, page, err)
		}
		summary, _ := s.Stat(t.Context(), h.Key)
		repeats := result(1200, "")
		repeats.Entries = append(repeats.Entries, command("claimed1", ""), command("queued", ""))
		receipt, _ := s.Append(t.Context(), "s", repeats)
		return append(all, state, err, receipt.Outcomes, summary.Session, time.Until(summary.Expires).Round(time.Hour))
	}
	for server, keys := range map[*valkeytest.Server]string{valkeytest.Start(t): "", valkeytest.StartCluster(t): newKey} {
		s := startWith(t, server.URL(), chats, keys)
		if err := s.Import(t.Context(), &h, disk, "s"); err != nil {
			t.Fatal(err)
		}
		got, want := observe(s), observe(disk)
		for i := range want {
			if !reflect.DeepEqual(got[i], want[i]) {
				t.Errorf("got %.400s, want %.400s", fmt.Sprint(got[i]), fmt.Sprint(want[i]))
			}
		}
		r := mustAppend(t, s, "s", result(9999, ""))
		if last := h.StreamID(h.At(h.Newest)); r.StreamID(r.At(h.Newest)) != last || r.StreamID(r.At(r.Newest)).Seq <= last.Seq+1 {
			t.Errorf("the next entry has %+v after %+v", r.Bounds, h.Bounds)
		}
		if err := s.Import(t.Context(), &h, disk, "s"); err != nil || mustOpen(t, s, "s").Newest != r.Newest {
			t.Errorf("a repeat has returned %v", err)
		}
	}
}

func TestImportJoinsATranscriptThatHasStartedMeanwhile(t *testing.T) {
	t.Parallel()
	disk := pebblelog.New(pebblelog.Config{Dir: "db", FS: vfs.NewMem(), Retention: chats})
	runUntilStopped(t, disk.Run)
	disk.Append(t.Context(), "s", claim(command("question", "question"), event("word", "word")))
	disk.Append(t.Context(), "s", result(1, "one"))
	disk.Append(t.Context(), "s", transcript.Batch{Live: "earlier"})
	h, _ := disk.Header(t.Context(), transcript.KeyOf("s"))
	for _, keys := range []string{"", newKey} {
		s := startWith(t, valkeytest.Start(t).URL(), chats, keys)
		start := claim(transcript.Marker(protocol.Envelope{Reason: protocol.ReasonTranscriptLost}, time.Now()), command("sent", "sent"))
		start.Swap = &transcript.Swap{New: "live"}
		start.Live = "later"
		for _, b := range []transcript.Batch{start, result(1, "repeat"), result(2, "two"), batch(command("queued", "queued"))} {
			mustAppend(t, s, "s", b)
		}
		before := mustOpen(t, s, "s")
		for range 2 {
			if err := s.Import(t.Context(), &h, disk, "s"); err != nil {
				t.Fatal(err)
			}
		}
		state, got := mustOpen(t, s, "s"), payloads(t, s, "s")
		if got != `"question""word""one""sent""two""queued"` || state.Epoch <= before.Epoch || state.Connections != "live" {
			t.Errorf("got %s and %+v", got, state)
		}
		if page, _ := s.Read(t.Context(), "s", protocol.Cursor{}, 1); fmt.Sprint(page.Live) != "[earlier later]" {
			t.Errorf("the live jobs are %q", page.Live)
		}
		if state.Queued != 1 || len(state.Unanswered) != 2 || mustAppend(t, s, "s", result(2, "")).Outcomes[0].Seq != 5 {
			t.Errorf("the IDs have not moved with their entries: %+v", state)
		}
	}
}

func TestUsersSessionsAreListedAfterAnEviction(t *testing.T) {
	server := startSmall(t, "--maxmemory-policy", "volatile-ttl")
	s := startWith(t, server.URL(), chats)
	s.completeIndex(t.Context(), false)
	mustAppend(t, s, "user:ada:s", result(1, ""))
	server.Do("EXPIRE", s.userKeys("ada")[0], "100")
	// Valkey evicts the best of a few random keys, so it may pass over the index many times.
	for i, exists := 0, int64(1); exists != 0; i++ {
		if i == 5000 {
			t.Fatal("the index was not evicted")
		}
		server.Do("SET", fmt.Sprint(i), kilobytes(100), "EX", "1000")
		exists, _ = server.Do("EXISTS", s.userKeys("ada")[0]).AsInt64()
	}
	if page, _, err := s.ListUser(t.Context(), "ada", "", 10); len(page) != 1 || err != nil {
		t.Errorf("got %d sessions and %v", len(page), err)
	}
}

func TestManySmallChatsLoseOnlyTheOldestAndLeaveRoomForJobs(t *testing.T) {
	server := startSmall(t)
	s := startWith(t, server.URL(), chats)
	const sessions = 1700
	for i := range sessions {
		appendWhenRoom(t, s, fmt.Sprint(i), result(1, ""))
	}
	valkeytest.Until(t, func() error {
		if used := usedMemory(server); used > maxMemory/2 {
			return fmt.Errorf("Valkey uses %d bytes", used)
		}
		return nil
	})
	if first, later := mustOpen(t, s, "0"), mustOpen(t, s, fmt.Sprint(sessions*2/3)); first.Oldest != 2 || later.Oldest != 1 {
		t.Errorf("the oldest chat has %+v, and a later one %+v", first.Bounds, later.Bounds)
	}

	server.Do("CONFIG", "SET", "maxmemory", "1")
	s.room.Store(nil) // an append has just found room
	_, err := s.Append(t.Context(), "new", result(1, kilobytes(2)))
	if found, _ := s.Stat(t.Context(), transcript.KeyOf("new")); !errors.Is(err, transcript.ErrFull) || found.Epoch != 0 {
		t.Errorf("the last eighth has got the transcript %+v, and the error is %v", found, err)
	}
}
