package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/Shopify/toxiproxy/v2"
	"github.com/rs/zerolog"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// singleClient is the median time that one client waits for the acknowledgement of a forwarded job, in an otherwise idle cluster.
type singleClient struct {
	Valkey string  `json:"valkey"`
	Work   string  `json:"work"`
	Build  string  `json:"build"`
	Millis float64 `json:"median_ms"`
}

// measureSingle submits one job at a time, to each build's cluster in turn.
func (r *fleetRig) measureSingle(ctx context.Context) (list []singleClient, _ error) {
	for _, s := range []struct {
		valkey string
		delay  time.Duration
		jobs   int
	}{{"none", 0, r.Requests / 5}, {"near", 0, r.Requests / 5}, {"80 ms away", 80 * time.Millisecond, r.Requests / 50}} {
		var clusters []*fleetCluster
		for _, b := range r.builds() {
			c := &fleetCluster{build: b, provider: "gossip", replicated: s.valkey != "none", valkeyDelay: s.delay}
			if err := r.startCluster(ctx, c, 3); err != nil {
				return list, err
			}
			clusters = append(clusters, c)
		}
		ctxtime.Sleep(ctx, settleTime)
		for _, w := range []fleetWork{{name: "a returning user", users: 1}, {name: "new users", newUsers: true}} {
			w.forwarded = true
			times := make([][]float64, len(clusters))
			for i := range max(s.jobs, 1) * len(clusters) {
				turn := i % len(clusters)
				if err := r.send(ctx, w, 1, clusters[turn]); err != nil {
					return list, err
				}
				h := r.run.ledger.History(r.run.ledger.Len() - 1)
				times[turn] = append(times[turn], float64(h.Acks[0].at-h.Job)/1e6)
			}
			for i, c := range clusters {
				list = append(list, singleClient{s.valkey, w.name, c.build.name, median(times[i])})
			}
		}
	}
	return list, nil
}

// delayReplies returns the address of a proxy that delays a server's replies. The proxy runs until ctx ends.
func delayReplies(ctx context.Context, addr string, delay time.Duration) (string, error) {
	p := toxiproxy.NewProxy(toxiproxy.NewServer(toxiproxy.NewMetricsContainer(nil), zerolog.Nop()), "delay", "127.0.0.1:0", addr)
	toxic := fmt.Sprintf(`{"type":"latency","attributes":{"latency":%d}}`, delay.Milliseconds())
	if _, err := p.Toxics.AddToxicJson(strings.NewReader(toxic)); err != nil {
		return "", err
	}
	if err := p.Start(); err != nil {
		return "", err
	}
	context.AfterFunc(ctx, p.Stop)
	return p.Listen, nil
}
