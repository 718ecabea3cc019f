package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

const (
	// streamClients is the number of open streams at each node, and streamUsers that of their users.
	streamClients = 50
	streamUsers   = 20
	// killedStreams is the number of open streams at each node when the owner is killed.
	killedStreams = 10
)

// callsOf returns the calls that each node gets in a round: one for each client, or --requests of short streams.
func (r *fleetRig) callsOf(w streamWork) int {
	if w.events > 100 {
		return streamClients
	}
	return max(r.Requests/streamClients, 1) * streamClients
}

// sendRound sends each node of a row its calls. It returns when all have ended.
func (r *fleetRig) sendRound(ctx context.Context, row *streamRow) error {
	defer r.watchdog.Stop()
	var clients errgroup.Group
	body, calls := conversationBody(row.work.bodyBytes, true), r.callsOf(row.work)
	for i := range streamClients {
		for _, n := range row.cluster.nodes {
			clients.Go(func() (err error) {
				request := row.work.request(body, i)
				for call := 0; call < calls/streamClients && err == nil; call++ {
					err = r.stream(ctx, n, row.work, request, func(int64) {})
				}
				return err
			})
		}
	}
	if err := clients.Wait(); err != nil {
		return fmt.Errorf("%s: %w", row, err)
	}
	row.calls += calls * len(row.cluster.nodes)
	ctxtime.Sleep(ctx, writesSettle)
	return nil
}

func (w streamWork) request(body string, client int) chatRequest {
	return newChatRequest("localhost", "/via/"+w.name+chatPath, body, "X-Aqueduct-User-Id: "+userID(client%streamUsers))
}

// stream starts a new conversation at a node, and checks the response to its end. It calls saw for each event.
func (r *fleetRig) stream(ctx context.Context, n *fleetNode, w streamWork, request chatRequest, saw func(int64)) error {
	r.watchdog.Reset(fleetPatience)
	putDigits(request.conversation, rand.Int64())
	c := n.conns.take(n.Addr)
	defer n.conns.put(c)
	body, err := c.openStream(ctx, request.bytes)
	if err == nil {
		err = readChatEvents(body, w.events, lastEvents(w.bodyBytes, w.events), saw)
	}
	if err != nil {
		c.close()
		return fmt.Errorf("stream at %s: %w", n.id, err)
	}
	return nil
}

// profileStreams writes CPU profiles of a row's owner and of another node. Their rounds are not measured.
func (r *fleetRig) profileStreams(ctx context.Context, row *streamRow, owner int) error {
	nodes := row.cluster.nodes
	var profiles errgroup.Group
	for role, n := range map[string]*fleetNode{"owner": nodes[owner], "other": nodes[(owner+1)%len(nodes)]} {
		profiles.Go(func() error {
			url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", n.debug, r.ProfileFor.Seconds())
			get := harness.Request{Method: http.MethodGet, URL: url}
			resp, err := get.Send(ctx, new(http.Client), r.ProfileFor+fleetPatience)
			if err != nil || !resp.OK() {
				return errors.Join(err, fmt.Errorf("%s: status %d %.200s", n.id, resp.Status, resp.Body))
			}
			name := fmt.Sprintf("%s-%d-%s.pprof", row.work.name, len(nodes), role)
			return os.WriteFile(filepath.Join(r.Profile, name), resp.Body, 0o600)
		})
	}
	var err error
	for began := time.Now(); err == nil && time.Since(began) < r.ProfileFor; {
		err = r.sendRound(ctx, row)
	}
	return errors.Join(err, profiles.Wait())
}

// ownerKill counts the streams at the other two nodes of a cluster whose owner is killed.
type ownerKill struct {
	Build   string `json:"build"`
	Streams int    `json:"streams"`
	Broken  int    `json:"broken"`
}

// measureKills kills the owner in a new cluster of each build. Only the old build may break streams.
func (r *fleetRig) measureKills(ctx context.Context) (kills []ownerKill, failure error) {
	for _, b := range r.builds() {
		row := &streamRow{work: streamWorks[0], cluster: &fleetCluster{build: b, provider: "gossip", saturated: true}}
		if err := r.startCluster(ctx, row.cluster, 3); err != nil {
			return kills, err
		}
		ctxtime.Sleep(ctx, settleTime)
		if err := r.sendRound(ctx, row); err != nil {
			return kills, err
		}
		owner, err := row.cluster.routeOwner(ctx, row.work.name)
		if err != nil {
			return kills, err
		}
		broken := r.killOwner(ctx, row, row.cluster.nodes[owner])
		kills = append(kills, ownerKill{b.name, 2 * killedStreams, len(broken)})
		if len(broken) > 0 && b.name == nodeName {
			failure = fmt.Errorf("the owner's death broke %d streams; first error: %w", len(broken), broken[0])
		}
	}
	return kills, failure
}

// killOwner opens streams at the other nodes, and kills the owner once each has had a tenth of its events. It
// returns the errors of those that broke.
func (r *fleetRig) killOwner(ctx context.Context, row *streamRow, owner *fleetNode) (broken []error) {
	defer r.watchdog.Stop()
	w, body := row.work, conversationBody(row.work.bodyBytes, true)
	var clients sync.WaitGroup
	var started atomic.Int64
	results := make(chan error, 2*killedStreams)
	for _, n := range row.cluster.nodes {
		for i := 0; i < killedStreams && n != owner; i++ {
			clients.Go(func() {
				events := 0
				results <- r.stream(ctx, n, w, w.request(body, i), func(int64) {
					if events++; events == w.events/10 && started.Add(1) == 2*killedStreams {
						owner.Kill()
					}
				})
			})
		}
	}
	clients.Wait()
	close(results)
	for err := range results {
		if err != nil {
			broken = append(broken, err)
		}
	}
	return broken
}
