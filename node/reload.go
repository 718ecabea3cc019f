package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/drift"
	"github.com/aquifer-fleet/aquifer/node/internal/pool"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

var (
	errNoFile   = errors.New("CONFIG_PATH names no file")
	errStarting = errors.New("the node is still starting; reload again once it is ready")
)

// reloads serializes the reloads of a node and records their outcomes.
type reloads struct {
	mu       sync.Mutex // keeps an earlier version of a file from replacing a later one
	failures *prometheus.CounterVec
	failed   *prometheus.GaugeVec

	fileSum [sha256.Size]byte             // of the YAML file in effect; mu guards it
	drift   atomic.Pointer[drift.Monitor] // nil without a cluster
	applied atomic.Pointer[Config]        // with the YAML file in effect; nil before the first reload
	pending atomic.Pointer[Config]        // with a YAML file that waits for its backends, or nil; set only under mu
	pools   *pool.Registry                // set before Node.via
}

// reloadOptions say what becomes of a YAML file whose new backends do not work. By default it is rejected.
type reloadOptions struct{ force, keepChecking bool }

// The values of the metric label source.
const sourceConfig, sourceCertificate, sourceTokens = "config", "certificate", "tokens"

func newReloads() *reloads {
	r := &reloads{
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_reload_failures_total", Help: "Reloads that kept the previous contents of a file, by source: config, certificate, tokens.",
		}, []string{"source"}),
		failed: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "aquifer_reload_failed", Help: "1 if the latest reload of the source has failed, and otherwise 0.",
		}, []string{"source"}),
	}
	for _, source := range []string{sourceConfig, sourceCertificate, sourceTokens} {
		r.failures.WithLabelValues(source)
		r.record(source, nil)
	}
	return r
}

// reloadSource is a part of the configuration that is read from files.
type reloadSource struct {
	name       string // the metric label
	configured bool
	load       func() ([]settings.Warning, error)
}

// reloadSources lists the YAML file last, so that the check of its backends does not delay a revocation.
func (n *Node) reloadSources(o reloadOptions) []reloadSource {
	return []reloadSource{
		{sourceCertificate, n.cfg.TLS.enabled(), func() ([]settings.Warning, error) { return nil, n.loadCertificate() }},
		{sourceTokens, n.cfg.Auth.hasFiles(), n.reloadTokens},
		{sourceConfig, n.cfg.ConfigPath != "", func() ([]settings.Warning, error) { return n.reloadTargets(o) }},
	}
}

// Reload reads the YAML file with its API key files, the TLS certificate and the token files again and applies them to the running
// node. Overrides and the limits learned from targets are kept. Each of the three is applied unless it is invalid, which is reported
// as a *ConfigError that lists every problem. So is a YAML file that leaves a route that works without a working backend.
// That check can take a few seconds. The node repeats it in the background, and applies the file once it passes.
func (n *Node) Reload() error {
	_, _, err := n.reload(reloadOptions{keepChecking: true})
	if differing, _ := n.compareMembers(context.Background()); len(differing) > 0 {
		n.deps.Logger.Warn("the configuration differs from that of other members", "members", differing)
	}
	return err
}

// reload is Reload that also returns the names of the sources that it has read, and its warnings about them.
func (n *Node) reload(o reloadOptions) (sources []string, warnings []settings.Warning, _ error) {
	n.reloads.mu.Lock()
	defer n.reloads.mu.Unlock()
	var results []error
	for _, s := range n.reloadSources(o) {
		if s.configured {
			found, err := s.load()
			n.logWarnings(found)
			n.reloads.record(s.name, err)
			sources, warnings, results = append(sources, s.name), append(warnings, found...), append(results, err)
		}
	}
	switch len(results) {
	case 0:
		return nil, nil, errNoFile
	case 1:
		return sources, warnings, results[0]
	}
	return sources, warnings, errors.Join(results...)
}

func (r *reloads) record(source string, err error) {
	if err != nil {
		r.failures.WithLabelValues(source).Inc()
		r.failed.WithLabelValues(source).Set(1)
		return
	}
	r.failed.WithLabelValues(source).Set(0)
}

// addReloadMetrics registers the outcomes of reloads, and the expiry of the certificate if the node serves one.
func (n *Node) addReloadMetrics() error {
	if n.certificate.Load() != nil {
		promauto.With(n.deps.Registry).NewGaugeFunc(prometheus.GaugeOpts{
			Name: "aquifer_tls_certificate_expiry_timestamp_seconds", Help: "Unix time at which the served certificate chain expires.",
		}, func() float64 { return float64(n.certificate.Load().expires.Unix()) })
	}
	return errors.Join(n.deps.Registry.Register(n.reloads.failures), n.deps.Registry.Register(n.reloads.failed))
}

// loadTokens reads the tokens for new requests, and returns the warnings about them. After an error the previous tokens stay valid.
func (n *Node) loadTokens() ([]settings.Warning, error) {
	var r settings.Report
	tokens := n.cfg.Auth.load(&r)
	if err := errorOf(r); err != nil {
		return nil, err
	}
	n.tokens.Store(tokens)
	n.updateDigest()
	n.revocations.Load().SetUsers(tokens.Users(), time.Now())
	return r.Warnings, nil
}

func (n *Node) reloadTokens() ([]settings.Warning, error) {
	warnings, err := n.loadTokens()
	if err == nil {
		n.deps.Logger.Info("reloaded the tokens", "tokens", n.tokens.Load().Len())
	}
	return warnings, err
}

func (n *Node) reloadTargets(o reloadOptions) ([]settings.Warning, error) {
	n.reloads.pending.Store(nil)
	fresh := n.cfg // a copy, because other goroutines read n.cfg
	var r settings.Report
	service, routes := n.targets.Load(), n.via.Load()
	if blank := fresh.readFile(&r); blank && routes != nil && len(routes.Routes()) > 0 { // an editor or a full disk has truncated it
		r.AddError("CONFIG_PATH", fmt.Errorf("%s is blank; to remove all routes, leave a comment in it", n.cfg.ConfigPath))
	}
	if err := errorOf(r); err != nil {
		return nil, err
	}
	if service == nil || routes == nil {
		return nil, errStarting
	}
	if !o.force {
		for _, err := range n.reloads.pools.CheckRoutes(context.Background(), routes.Routes(), fresh.viaRoutes()) {
			r.AddError("CONFIG_PATH", fmt.Errorf("%w; correct the file, start the backend, or reload with --force", err))
		}
		if err := errorOf(r); err != nil {
			if o.keepChecking {
				n.reloads.pending.Store(&fresh)
				n.deps.Logger.Warn("the file will apply once its new backends work, or the current ones stop", "file", n.cfg.ConfigPath)
			}
			return r.Warnings, err
		}
	}
	return n.applyFile(&fresh, r)
}

// applyPendingFiles repeats the check of a pending file until it passes, or another file replaces it.
func (n *Node) applyPendingFiles(ctx context.Context) error {
	for ctxtime.Sleep(ctx, time.Second) {
		fresh := n.reloads.pending.Load()
		if fresh == nil || len(n.reloads.pools.CheckRoutes(ctx, n.currentRoutes(), fresh.viaRoutes())) > 0 {
			continue
		}
		n.reloads.mu.Lock()
		if ctx.Err() == nil && n.reloads.pending.CompareAndSwap(fresh, nil) && n.isOnDisk(fresh) {
			_, err := n.applyFile(fresh, settings.Report{})
			if n.reloads.record(sourceConfig, err); err != nil {
				n.deps.Logger.Error("reload failed; keeping the previous YAML file", "error", err)
			} else {
				n.deps.Logger.Info("reloaded the configuration")
			}
		}
		n.reloads.mu.Unlock()
	}
	return nil
}

// isOnDisk reports whether the YAML file of a pending configuration is unchanged. Otherwise the operator may have withdrawn a mistake.
func (n *Node) isOnDisk(pending *Config) bool {
	current := n.cfg
	current.readFile(new(settings.Report))
	unchanged := current.fileSum() == pending.fileSum()
	if !unchanged {
		n.deps.Logger.Warn("the file has changed since the signal; reload again to apply it", "file", n.cfg.ConfigPath)
	}
	return unchanged
}

// applyFile puts the YAML file of fresh into effect, and returns the warnings of r with its own. The caller holds reloads.mu.
func (n *Node) applyFile(fresh *Config, r settings.Report) ([]settings.Warning, error) {
	service, routes, table := n.targets.Load(), n.via.Load(), fresh.viaRoutes()
	r.AddError("CONFIG_PATH", n.ports.Update(table))
	if err := errorOf(r); err != nil {
		return nil, err
	}
	service.Reload(fresh.Targets.forPolicy(), fresh.Webhooks.forPolicy())
	if removed := slices.Sorted(maps.Keys(routes.Routes())); len(removed) > 0 && len(fresh.Routes) == 0 {
		r.Warnf("CONFIG_PATH", "%s has no routes, so the node has removed %s", n.cfg.ConfigPath, strings.Join(removed, ", "))
	}
	routes.SetRoutes(table)
	n.reloads.fileSum = fresh.fileSum()
	n.reloads.applied.Store(fresh)
	n.updateDigest()
	fresh.file().LogRoutes(n.deps.Logger)
	return r.Warnings, nil
}

func (n *Node) logWarnings(warnings []settings.Warning) {
	for _, w := range warnings {
		n.deps.Logger.Warn("configuration warning", "name", w.Name, "why", w.Text)
	}
}
