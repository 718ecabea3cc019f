// Package schema checks the bodies of new jobs against the JSON Schemas that their targets publish in L8 metadata.
//
// The check fails open: a job is accepted unchecked if its target's schema cannot be fetched or compiled, or if the check exceeds its
// limits of time and memory.
//
// Those limits are 5 s for the fetch, and 750 ms and 64 MB for the check. Schemas follow draft 2020-12, and the
// metadata must have a schema_hash. External references are not loaded, format is not checked, and patterns use Go's
// syntax. If a target has no schemas, the node asks again after a minute. Duplicates are not checked.
package schema

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/fence"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/discovery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

const (
	// schemasTTL is how long a target's schemas are cached, and noSchemasTTL is how long their absence is cached.
	schemasTTL   = 10 * time.Minute
	noSchemasTTL = time.Minute
	// minAge keeps a target whose instances disagree about the hash during a deployment from causing a fetch for each response.
	minAge = 10 * time.Second
	// maxTargets bounds the memory for compiled schemas.
	maxTargets = 1000
)

// Config configures a Checker.
type Config struct {
	// Transport fetches metadata. It must not follow redirects.
	Transport http.RoundTripper
	// Changed is called with the origin of a target that has announced new schemas.
	Changed func(origin string)
	// Memory must grant the memory of a validation. It may be nil.
	Memory bodymem.Budget
	// MaxBytes lowers the memory limit of one validation, unless it is 0. It must fit into Memory.
	MaxBytes int64
	Logger   *slog.Logger
}

// Checker checks requests. It is safe for concurrent use.
type Checker struct {
	cfg      Config
	targets  discovery.Cache[schemas]
	warnings ratelog.Limiter
}

// New returns a checker.
func New(c Config) *Checker {
	c.MaxBytes = min(cmp.Or(c.MaxBytes, maxMemory), maxMemory)
	return &Checker{cfg: c, targets: discovery.Cache[schemas]{Capacity: maxTargets}}
}

// publicOnlySuffix gives the jobs of user tokens cache entries of their own. They must not see a private target's
// schemas, and their blocked fetch must not turn off the check of other jobs.
const publicOnlySuffix = " public"

// Check returns a fault of kind Mismatch if the body of r does not match the schema of its route. Check may wait for the target's
// metadata for up to discovery.Timeout. It returns a fault of kind Overloaded while other requests hold the memory or the
// validator that it needs.
func (c *Checker) Check(ctx context.Context, r *job.Request) error {
	if r.Route != "" { // the body may be compressed, and the client expects the target's own errors
		return nil
	}
	u, err := url.Parse(r.URL)
	origin := job.TargetOf(r.URL)
	if err != nil || origin == "" {
		return nil // a pool job has no URL
	}
	key := origin
	if r.PublicOnly {
		key += publicOnlySuffix
		ctx = fence.PublicOnly(ctx, "")
	}
	s := c.targets.Load(key)
	if !s.fresh() {
		s = c.targets.Update(ctx, key, func(s *schemas) *schemas {
			if s.fresh() {
				return s
			}
			return c.fetch(context.WithoutCancel(ctx), origin) // other requests wait for the result
		})
	}
	route := routeOf(r.Method, u.Path)
	if s == nil || s.routes[route] == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeLimit)
	defer cancel()
	memory := bodymem.Account{Budget: c.cfg.Memory}
	defer memory.Close()
	problems, err := s.routes[route].validate(meter{ctx, &memory, c.cfg.MaxBytes}, r.Body)
	if fault.Is(err, fault.Overloaded) {
		return err
	}
	if err != nil {
		if suppressed, ok := c.warnings.Allow(time.Second); ok {
			c.cfg.Logger.Warn("accepting a job without checking its schema", "target", origin, "route", route, "error", err, "suppressed", suppressed)
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return &fault.Error{
		Kind: fault.Mismatch, Detail: fmt.Sprintf("body does not match the schema of %s: %s", route, problems[0]),
		Schema: &fault.Schema{Route: route, Hash: s.hash, Errors: problems},
	}
}

func routeOf(method, path string) string {
	path = cmp.Or(path, "/")
	return strings.ToUpper(method) + " " + path
}

func (c *Checker) fetch(ctx context.Context, origin string) *schemas {
	s := new(schemas)
	if raw, err := discovery.Get(ctx, c.cfg.Transport, origin+l8.MetadataPath); err == nil {
		ctx, cancel := context.WithTimeout(ctx, compileTimeLimit)
		defer cancel()
		if s, err = compile(ctx, raw, c.cfg.MaxBytes); err != nil {
			if suppressed, ok := c.warnings.Allow(time.Second); ok {
				c.cfg.Logger.Warn("ignoring an invalid request schema", "target", origin, "error", err, "suppressed", suppressed)
			}
		}
	}
	s.fetchedAt = time.Now()
	return s
}

// Watch returns a sender that drops a target's cached schemas when a response announces another hash.
func (c *Checker) Watch(next worker.Sender) worker.Sender { return watcher{c, next} }

type watcher struct {
	checker *Checker
	next    worker.Sender
}

func (w watcher) Do(ctx context.Context, call dispatch.Call) (dispatch.Outcome, pace.Signal) {
	out, signal := w.next.Do(ctx, call)
	hash := out.Header.Get("X-Aqueduct-Schema-Hash")
	if hash == "" {
		hash = out.Header.Get("X-Aquifer-Schema-Hash")
	}
	if hash != "" {
		w.checker.announced(job.TargetOf(call.URL), hash)
	}
	return out, signal
}

func (c *Checker) announced(origin, hash string) {
	for _, key := range [...]string{origin, origin + publicOnlySuffix} {
		s := c.targets.Load(key)
		if s != nil && s.hash != "" && s.hash != hash && time.Since(s.fetchedAt) > minAge && c.targets.Drop(key, s) {
			c.cfg.Changed(origin)
		}
	}
}
