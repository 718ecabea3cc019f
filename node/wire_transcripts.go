package node

import (
	"context"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/api/transcripts"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/livejobs"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/webhook"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// eventOverhead is more than the fields of a job's event beside its payload take, in bytes.
	eventOverhead = 256
	// pendingPage is how many jobs eachSessionJob reads at once.
	pendingPage = 1000
	// A live job's text has at most maxTextBytes in one message. That must also fit the limit on messages, even if JSON
	// needs maxEscapeBytes for each byte.
	minTextBytes, maxTextBytes, maxEscapeBytes = 256, 16 << 10, 6
)

// addTranscriptRoutes registers the routes that write, list, export and delete transcripts, and lets jobs write too.
func (w *socketWiring) addTranscriptRoutes(s transcript.Store, onDisk bool, server *websocket.Server) {
	maxBytes := w.cfg.WebSocket.MaxMessageBytes
	reader := &transcripts.Reader{
		Catalog: s, Server: server, MaxMessageBytes: maxBytes, CheckSession: w.checkSession, PendingJobs: w.pendingJobs,
		Fleet: &w.peers.fanout, OtherRegions: exchange.Regions{Router: w.peers.regions}, Region: w.cfg.Regions.Self,
		Memory: w.storage.gate, Logger: w.deps.Logger,
	}
	if w.peers.cluster != nil && onDisk {
		reader.Peers, reader.SelfID = w.peers.cluster, w.cfg.Cluster.SelfID
	}
	if w.copies != nil {
		reader.Copies = w.copies
	}
	if !onDisk {
		reader.Migrating = w.transcripts.Migration.Active
		reader.MembersWithDisks = func() []string {
			members, _ := w.othersWithDisks()
			return members
		}
	}
	w.register(feature{
		Name: "transcripts", Routes: reader.Routes(),
		Configure: func(c *api.Config) { c.Timeline.Sessions = reader.SessionsOf },
	})
	w.addLiveRegistry(server)
	waits := webhook.NewSessionWaits(w.jobs.scheduler.RetryEarly)
	w.register(feature{Name: "session deliveries", Run: func(ctx context.Context) error {
		// The causes of the waits are not stored, so an attempt finds them again. After an error, it only comes later.
		_ = w.jobs.scheduler.RetryNow(ctx, w.storage.store, job.SessionReceiver)
		waits.Run(ctx)
		return nil
	}})
	w.jobs.hookRunner.Deliverer.Sessions = webhook.Sessions{
		MaxBytes: int(maxBytes) - eventOverhead, Waits: waits,
		Append: func(ctx context.Context, s job.Snapshot, payload []byte) error {
			_, err := server.ApplyAt(ctx, s.Job.Request.Session(), websocket.Change{
				MessageID: protocol.PrefixJob + s.Job.ID.String(), Payload: payload, KeepUntil: s.State.ExpiresAt,
			})
			return err
		},
	}
}

func (w *socketWiring) checkSession(a sitesession.Address) error {
	return w.currentRoutes().CheckSession(a)
}

// pendingJobs counts the jobs that are yet to write to a user's sessions.
func (w *socketWiring) pendingJobs(ctx context.Context, user string) (n int, _ error) {
	for _, q := range []store.Query{{Status: job.Queued}, {Webhook: job.WebhookPending}} {
		err := w.eachSessionJob(ctx, q, func(j *job.Job) {
			if sitesession.AddressOf(j.Request.Session().ID()).User == user {
				n++
			}
		})
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// eachSessionJob visits the jobs of a query whose outcome goes to a session, newest first.
func (w *socketWiring) eachSessionJob(ctx context.Context, q store.Query, visit func(*job.Job)) error {
	q.Limit = pendingPage
	q.Hints.Receiver = job.SessionReceiver
	for first := true; first || !q.Before.IsZero(); first = false {
		page, err := w.storage.store.List(ctx, q)
		if err != nil {
			return err
		}
		for _, s := range page.Jobs {
			if s.Job.Request.ToSession() {
				visit(s.Job)
			}
		}
		q.Before = page.Next
	}
	return nil
}

// addLiveRegistry makes this node's jobs live in their sessions.
func (w *socketWiring) addLiveRegistry(server *websocket.Server) {
	w.jobs.live = livejobs.NewRegistry(w.jobs.records, server.ApplyAt)
	w.register(feature{Name: "live jobs", Run: func(ctx context.Context) error {
		var recovering sync.WaitGroup
		defer recovering.Wait()
		// A crash may have preceded a job's registration. After an error, the job is live from its next attempt on.
		recovering.Go(func() { _ = w.eachSessionJob(ctx, store.Query{Status: job.Queued}, w.jobs.live.Add) })
		w.jobs.live.Run(ctx)
		return nil
	}})
}

// newLiveReader returns the part through which sockets read and cancel live jobs.
func (w *socketWiring) newLiveReader() *livejobs.Reader {
	textBytes := min(max(w.cfg.WebSocket.MaxMessageBytes/maxEscapeBytes, minTextBytes), maxTextBytes)
	r := livejobs.NewReader(auth.Grant(w.embedded, mux.API), int(textBytes))
	w.register(feature{Name: "live reader", Configure: func(*api.Config) { r.Groups = w.jobs.groups }}) // built later
	return r
}
