package sessions

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	memberTimeout = 1500 * time.Millisecond
	// regionTimeout allows for a search among that region's members.
	regionTimeout = 4 * time.Second
	// silentWait is how long a round waits for a place that has failed the last one.
	silentWait = 100 * time.Millisecond
	// maxKeys bounds the transcripts of one round.
	maxKeys = 512
)

// searcher asks a set of places, members or regions, for transcripts. The searches that arrive during one round share the next, so a
// storm of handshakes causes few requests.
type searcher struct {
	timeout time.Duration
	places  func() []string
	ask     askFunc

	mu     sync.Mutex // guards the fields below
	rounds []*round   // the first one is running
	// silent holds since when each place has failed. The time is zero for a member that has stopped without transcripts.
	silent map[string]time.Time
}

type askFunc func(ctx context.Context, place string, keys []transcript.Key) (answer, error)

type round struct {
	keys    []transcript.Key
	done    chan struct{}
	answers answers // set before done is closed
}

func newSearcher(timeout time.Duration, places func() []string, ask askFunc) *searcher {
	return &searcher{timeout: timeout, places: places, ask: ask, silent: make(map[string]time.Time)}
}

// search returns an answer for every place, which may list further transcripts. The caller must not change the result.
func (s *searcher) search(keys ...transcript.Key) answers {
	s.mu.Lock()
	if n := len(s.rounds); n < 2 || len(s.rounds[n-1].keys)+len(keys) > maxKeys {
		s.rounds = append(s.rounds, &round{done: make(chan struct{})})
	}
	r := s.rounds[len(s.rounds)-1]
	if r.keys = append(r.keys, keys...); len(s.rounds) == 1 {
		go s.run(r)
	}
	s.mu.Unlock()
	<-r.done
	return r.answers
}

// run plays the first round, and starts the next.
func (s *searcher) run(r *round) {
	r.answers, _ = exchange.AskAll(exchange.List{IDs: s.places()}, func(place string) (answer, error) { return s.await(place, r.keys), nil })
	close(r.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rounds = s.rounds[1:]; len(s.rounds) > 0 {
		go s.run(s.rounds[0])
	}
}

// await asks one place. The request to a silent one outlasts the wait, so that a slow response still ends its silence.
func (s *searcher) await(place string, keys []transcript.Key) answer {
	wait := s.timeout
	if _, silent := s.silentSince(place); silent {
		wait = silentWait
	}
	answered := make(chan answer, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), s.timeout)
		defer cancel()
		a, err := s.ask(ctx, place, keys)
		answered <- s.record(place, a, err)
	}()
	select {
	case a := <-answered:
		return a
	case <-time.After(wait):
		return s.record(place, answer{}, context.DeadlineExceeded)
	}
}

// record notes whether a place responds, and turns an error into an answer.
func (s *searcher) record(place string, a answer, err error) answer {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, silent := s.silent[place]
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		a = answer{} // it keeps no transcripts on its disk
	case err != nil:
		if !silent {
			since = time.Now()
		}
		s.silent[place] = since
		return answer{silentSince: since}
	}
	if !a.Leaving || !since.IsZero() {
		delete(s.silent, place)
	}
	return a
}

func (s *searcher) silentSince(place string) (since time.Time, silent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, silent = s.silent[place]
	return since, silent
}

// markEmptied keeps sessions from waiting for a member until it has returned.
func (s *searcher) markEmptied(place string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.silent[place] = time.Time{}
}

// refresh asks again while a place is silent, so that a later failure is not taken for the old one. It forgets the places that
// are neither listed nor among the departures.
func (s *searcher) refresh(departures map[string]time.Time) {
	places := s.places()
	gone := func(place string) bool { return departures[place].IsZero() && !slices.Contains(places, place) }
	s.mu.Lock()
	maps.DeleteFunc(s.silent, func(place string, _ time.Time) bool { return gone(place) })
	s.mu.Unlock()
	for _, place := range places {
		if _, silent := s.silentSince(place); silent {
			s.await(place, nil)
		}
	}
}
