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

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/drift"
	"github.com/aquifer-fleet/aquifer/node/internal/pool"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/ports"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/revocation"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

var (
	errNoFile   = errors.New("CONFIG_PATH names no file")
	errStarting = errors.New("the node is still starting; reload again once it is ready")
)

// reloader serializes the reloads of a node and records their outcomes.
type reloader struct {
	*env
	mu       sync.Mutex // keeps an earlier version of a file from replacing a later one
	failures *prometheus.CounterVec
	failed   *prometheus.GaugeVec

	fileSum [sha256.Size]byte             // of the YAML file in effect; mu guards it
	drift   atomic.Pointer[drift.Monitor] // nil without a cluster
	applied atomic.Pointer[Config]        // with the YAML file in effect; nil before the first reload
	pending atomic.Pointer[Config]        // with a YAML file that waits for its backends, or nil; set only under mu

	// A reload changes these, and the routes and tokens of env.
	certificate atomic.Pointer[certificate]     // nil without TLS
	revocations atomic.Pointer[revocation.List] // nil without tokens
	peerSecrets atomic.Pointer[[]string]        // those of env.seal
	ports       *ports.Set
	pools       *pool.Registry   // set before env.via
	targets     *targets.Service // likewise
}

// reloadOptions say what becomes of a YAML file whose new backends do not work. By default it is rejected.
type reloadOptions struct{ force, keepChecking bool }

// The values of the metric label source.
const sourceConfig, sourceCertificate, sourceAuthorities, sourceTokens = "config", "certificate", "authorities", "tokens"

const sourcePeerSecret = "peer_secret"

func newReloader(e *env, routePorts *ports.Set) *reloader {
	l := &reloader{
		env: e, ports: routePorts,
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_reload_failures_total",
			Help: "Reloads that kept the previous contents of a file, by source: config, certificate, authorities, tokens, peer_secret.",
		}, []string{"source"}),
		failed: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "aquifer_reload_failed", Help: "1 if the latest reload of the source has failed, and otherwise 0.",
		}, []string{"source"}),
	}
	l.peerSecrets.Store(&e.cfg.Cluster.PeerSecret)
	for _, source := range []string{sourceConfig, sourceCertificate, sourceAuthorities, sourceTokens, sourcePeerSecret} {
		l.failures.WithLabelValues(source)
		l.record(source, nil)
	}
	return l
}

// reloadSource is a part of the configuration that is read from files.
type reloadSource struct {
	name       string // the metric label
	configured bool
	load       func() ([]settings.Warning, error)
}

// reloadSources lists the YAML file last, so that the check of its backends does not delay a revocation, and
// trusts the new authorities.
func (l *reloader) reloadSources(o reloadOptions) []reloadSource {
	return []reloadSource{
		{sourceCertificate, l.cfg.TLS.enabled(), func() ([]settings.Warning, error) { return nil, l.loadCertificate() }},
		{sourceAuthorities, l.authorities.configured(), l.loadAuthorities},
		{sourceTokens, l.cfg.Auth.hasFiles(), l.reloadTokens},
		{sourcePeerSecret, l.cfg.Cluster.PeerSecretFile != "", l.reloadPeerSecrets},
		{sourceConfig, l.cfg.ConfigPath != "", func() ([]settings.Warning, error) { return l.reloadTargets(o) }},
	}
}

// reload is Node.Reload that also returns the names of the sources that it has read, and its warnings about them.
func (l *reloader) reload(o reloadOptions) (sources []string, warnings []settings.Warning, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var results []error
	for _, s := range l.reloadSources(o) {
		if s.configured {
			found, err := s.load()
			l.logWarnings(found)
			l.record(s.name, err)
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

func (l *reloader) record(source string, err error) {
	if err != nil {
		l.failures.WithLabelValues(source).Inc()
		l.failed.WithLabelValues(source).Set(1)
		return
	}
	l.failed.WithLabelValues(source).Set(0)
}

// addReloadMetrics registers the outcomes of reloads, and the expiry of the certificate if the node serves one.
func (l *reloader) addReloadMetrics() error {
	if l.certificate.Load() != nil {
		l.gauge("aquifer_tls_certificate_expiry_timestamp_seconds", "The earliest expiry in the served certificate chain, as Unix time.",
			func() float64 { return float64(l.certificate.Load().expires.Unix()) })
	}
	return errors.Join(l.deps.Registry.Register(l.failures), l.deps.Registry.Register(l.failed))
}

// loadTokens reads the tokens for new requests, and returns the warnings about them. After an error the previous tokens stay valid.
func (l *reloader) loadTokens() ([]settings.Warning, error) {
	var r settings.Report
	tokens := l.cfg.Auth.load(&r)
	if err := errorOf(r); err != nil {
		return nil, err
	}
	l.tokens.Store(tokens)
	l.updateDigest()
	l.revocations.Load().SetUsers(tokens.Users(), time.Now())
	return r.Warnings, nil
}

func (l *reloader) reloadTokens() ([]settings.Warning, error) {
	warnings, err := l.loadTokens()
	if err == nil {
		l.deps.Logger.Info("reloaded the tokens", "tokens", l.tokens.Load().Len())
	}
	return warnings, err
}

func (l *reloader) reloadTargets(o reloadOptions) ([]settings.Warning, error) {
	l.pending.Store(nil)
	fresh := l.cfg // a copy, because other goroutines read l.cfg
	var r settings.Report
	routes := l.via.Load()
	if blank := fresh.readFile(&r); blank && routes != nil && len(routes.Routes()) > 0 { // an editor or a full disk has truncated it
		r.AddError("CONFIG_PATH", fmt.Errorf("%s is blank; to remove all routes, leave a comment in it", l.cfg.ConfigPath))
	}
	if err := errorOf(r); err != nil {
		return nil, err
	}
	if routes == nil {
		return nil, errStarting
	}
	if !o.force {
		for _, err := range l.pools.CheckRoutes(context.Background(), routes.Routes(), fresh.viaRoutes()) {
			r.AddError("CONFIG_PATH", fmt.Errorf("%w; correct the file, start the backend, or reload with --force", err))
		}
		if err := errorOf(r); err != nil {
			if o.keepChecking {
				l.pending.Store(&fresh)
				l.deps.Logger.Warn("the file will apply once its new backends work, or the current ones stop", "file", l.cfg.ConfigPath)
			}
			return r.Warnings, err
		}
	}
	return l.applyFile(&fresh, r)
}

// applyPendingFiles repeats the check of a pending file until it passes, or another file replaces it.
func (l *reloader) applyPendingFiles(ctx context.Context) error {
	for ctxtime.Sleep(ctx, time.Second) {
		fresh := l.pending.Load()
		if fresh == nil || len(l.pools.CheckRoutes(ctx, l.currentRoutes(), fresh.viaRoutes())) > 0 {
			continue
		}
		l.mu.Lock()
		if ctx.Err() == nil && l.pending.CompareAndSwap(fresh, nil) && l.isOnDisk(fresh) {
			_, err := l.applyFile(fresh, settings.Report{})
			if l.record(sourceConfig, err); err != nil {
				l.deps.Logger.Error("reload failed; keeping the previous YAML file", "error", err)
			} else {
				l.deps.Logger.Info("reloaded the configuration")
			}
		}
		l.mu.Unlock()
	}
	return nil
}

// isOnDisk reports whether the YAML file of a pending configuration is unchanged. Otherwise the operator may have withdrawn a mistake.
func (l *reloader) isOnDisk(pending *Config) bool {
	current := l.cfg
	current.readFile(new(settings.Report))
	unchanged := current.fileSum() == pending.fileSum()
	if !unchanged {
		l.deps.Logger.Warn("the file has changed since the signal; reload again to apply it", "file", l.cfg.ConfigPath)
	}
	return unchanged
}

// applyFile puts the YAML file of fresh into effect, and returns the warnings of r with its own. The caller holds l.mu.
func (l *reloader) applyFile(fresh *Config, r settings.Report) ([]settings.Warning, error) {
	routes, table := l.via.Load(), fresh.viaRoutes()
	r.AddError("CONFIG_PATH", l.ports.Update(table))
	if err := errorOf(r); err != nil {
		return nil, err
	}
	l.targets.Reload(fresh.Targets, fresh.Webhooks)
	if removed := slices.Sorted(maps.Keys(routes.Routes())); len(removed) > 0 && len(fresh.Routes) == 0 {
		r.Warnf("CONFIG_PATH", "%s has no routes, so the node has removed %s", l.cfg.ConfigPath, strings.Join(removed, ", "))
	}
	routes.SetRoutes(table)
	l.fileSum = fresh.fileSum()
	l.applied.Store(fresh)
	l.updateDigest()
	fresh.file().LogRoutes(l.deps.Logger)
	return r.Warnings, nil
}

func (l *reloader) logWarnings(warnings []settings.Warning) {
	for _, w := range warnings {
		l.deps.Logger.Warn("configuration warning", "name", w.Name, "why", w.Text)
	}
}
