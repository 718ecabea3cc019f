package models_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var responseID = regexp.MustCompile(`resp_[a-z0-9]+`)

// novelError returns an error that no list can know.
func novelError(rng *rand.Rand) nodetest.Reply {
	statuses := []int{400, 402, 403, 404, 413, 422}
	return errorReply(statuses[rng.IntN(len(statuses))], fmt.Sprintf("E%x", rng.Uint32()), fmt.Sprintf("Fehler %x", rng.Uint64()))
}

// startResponseStore starts a backend that keeps its own responses. refuse may be nil.
func startResponseStore(s *fixture.Stage, index int, lacksID nodetest.Reply, refuse refuser) {
	prefix := fmt.Sprintf("resp_k%d", index)
	s.Fleet.Target(fmt.Sprintf("k%d.test", index)).Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Method != http.MethodPost {
			return nodetest.Status(404)
		}
		reply, refused := nodetest.Status(200), false
		if refuse != nil {
			reply, refused = refuse(r)
		}
		switch previous := responseID.Find(r.Body); {
		case refused:
			return reply
		case previous != nil && !strings.HasPrefix(string(previous), prefix):
			return lacksID
		}
		body := fmt.Sprintf(`{"id":"%s%032d","object":"response"}`, prefix, r.N)
		return reply.Body(body).With("Content-Type", "application/json").Late(time.Second)
	})
}

// converse runs a conversation whose turns have one size, and returns the first call that fails, or nil.
func converse(s *fixture.Stage, user string, words int, stored bool) *fixture.ViaCall {
	previous := ""
	for turn := range 4 {
		body := fmt.Sprintf(`{"model":"m",%s"input":"%s %d %s"}`, previous, user, turn, strings.Repeat("word ", words))
		c := s.StartViaRequest(http.MethodPost, "/via/api/v1/responses", body, "X-Aqueduct-User-ID", user).Wait()
		if c.Status != http.StatusOK {
			return c
		}
		if stored {
			previous = fmt.Sprintf(`"previous_response_id":%q,`, responseID.FindString(c.Body))
		}
	}
	return nil
}

// startMixedPool starts n backends. Some have a rate limit, and the given number refuse all calls or the long ones.
func startMixedPool(s *fixture.Stage, rng *rand.Rand, n, refusing int) {
	for rank, index := range rng.Perm(n) {
		var refuse refuser
		if rng.IntN(2) == 0 {
			refuse = limitedBy(perMinute(30 + rng.IntN(90)))
		}
		refuse = refusesIf(isMistake, errorReply(400, "", "Fehler"), refuse)
		if rank < refusing {
			refusal := novelError(rng).Late(time.Duration(rng.IntN(300)) * time.Millisecond)
			refuse = refusesIf([]func(string) bool{anyBody, longBody}[rng.IntN(2)], refusal, refuse)
		}
		startResponseStore(s, index, errorReply(400, "", fmt.Sprintf("Fehler %x", rng.Uint64())), refuse)
	}
}

func isMistake(body string) bool { return strings.Contains(body, "careless") }

// runConversations runs 12 conversations that overlap, and returns how many have failed, by their words.
func runConversations(s *fixture.Stage, rng *rand.Rand) map[int]int {
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex
		failed = make(map[int]int)
	)
	for i := range 12 {
		user, words, stored := fmt.Sprint("user", i%3), []int{10, 5000}[i%2], rng.IntN(2) == 0
		wg.Go(func() {
			if converse(s, user, words, stored) != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[words]++
			}
		})
		time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
	}
	wg.Wait()
	return failed
}

// The best backend serves every conversation alone, and any number of the others refuse calls. Until one has served a call of some
// size, two refusals cannot be told from a client's mistake, which gets two attempts. Each such failure exposes another backend.
func TestViaPoolServesWhatItsBestBackendServes(t *testing.T) {
	for seed := range uint64(24) {
		rng := rand.New(rand.NewPCG(seed, 0))
		n := 2 + rng.IntN(4)
		refusing := 1 + rng.IntN(n-1)
		t.Run(fmt.Sprintf("seed %d, %d of %d refuse", seed, refusing, n), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.FromLoopback()
				startMixedPool(s, rng, n, refusing)
				for words, failed := range runConversations(s, rng) {
					if failed >= refusing {
						t.Errorf("%d of the first conversations of %d words have failed", failed, words)
					}
				}
				time.Sleep(time.Duration(rng.IntN(120)) * time.Second)
				for range rng.IntN(8) {
					converse(s, "careless", []int{10, 5000}[rng.IntN(2)], false)
				}
				if failed := runConversations(s, rng); len(failed) > 0 {
					t.Errorf("later conversations have failed, by their words: %v", failed)
				}
			}, keyedBackends(n))
		})
	}
}
