package keylookup

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// lookupTimeout is the most that an unresponsive peer adds to a submission. A lower value creates duplicate jobs when a
	// peer is only busy.
	lookupTimeout = 3 * time.Second
	// lookupTries allows for pooled connections that the peer has just closed, as it does when it drains.
	lookupTries = 3
	// probeInterval is how often a silent peer is probed.
	probeInterval = time.Second
)

// askPeer looks up a key at one peer. After a failure the peer is silent: no submission waits for it until it responds to a
// probe or, unless it has timed out, sends a lookup of its own.
func (s *Service) askPeer(ctx context.Context, id string, key job.Key) response {
	if _, silent := s.silent.Load(id); !silent {
		began := time.Now()
		resp, err := s.post(context.Background(), id, key) //nolint:contextcheck // neither cancelled nor traced with the submission
		if err == nil {
			return resp
		}
		if _, again := s.silent.LoadOrStore(id, time.Since(began) >= lookupTimeout); !again {
			s.Logger.InfoContext(ctx, "accepting new keys without asking a member", "member", id, "error", err)
		}
	}
	return response{Holder: unknownHolder}
}

func (s *Service) post(ctx context.Context, id string, key job.Key) (resp response, _ error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	body, err := json.Marshal(request{From: s.SelfID, Scope: key.Scope, UserID: []byte(key.UserID), Name: []byte(key.Name)})
	if err != nil {
		return resp, err
	}
	for try := 1; ; try++ {
		text, err := s.Peers.Post(ctx, id, Path, body)
		if err == nil {
			err = json.Unmarshal(text, &resp)
			return resp, err
		}
		if try == lookupTries || ctx.Err() != nil {
			return resp, err
		}
	}
}

// Run probes the silent peers until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	ctxtime.Every(ctx, probeInterval, s.probe)
	return nil
}

// probe looks up an empty key at each silent peer. It forgets the peers that respond or have left the cluster.
func (s *Service) probe(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for peer := range s.silent.Range {
		id, _ := peer.(string)
		probes.Go(func() {
			if _, err := s.post(ctx, id, job.Key{Scope: job.ScopeShared}); err == nil || !slices.Contains(s.Peers.PeerIDs(), id) {
				s.silent.Delete(id)
			}
		})
	}
}
