package registry

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// DefaultInterval is the default longest time between two pings of a healthy node.
	DefaultInterval = 15 * time.Second
	// DefaultWithdrawal is the default time limit for deregistering. Half is for pending pings, and half for the final ping.
	DefaultWithdrawal = 2 * time.Second
	// Expiry is how long Canalis keeps a registration that is not renewed.
	Expiry = 45 * time.Second
)

// Config configures a Registration. URL, Port and Transport are required.
type Config struct {
	// URL is the absolute URL that receives the pings (AQUIFER_REGISTRY_URL).
	URL string
	// Port is the port of the node's API. See AdvertisedPort.
	Port string
	// Interval is the longest time between two pings: AQUIFER_REGISTRY_INTERVAL_SECONDS. 0 means
	// DefaultInterval.
	Interval time.Duration
	// Withdrawal bounds how long Run continues after its context is canceled; 0 means DefaultWithdrawal.
	Withdrawal time.Duration
	// Transport sends the pings. It must abort a request when the request's context is canceled.
	Transport http.RoundTripper
	// Report returns the load and the other optional fields for a ping. If Report is nil, pings have none of these fields.
	Report func() Report
	// Ready returns an error while the node cannot accept work. The pings then report Draining, because a control plane may take a
	// rejection as final. Ready is polled and must not block. If it is nil, the node is always ready.
	Ready func() error
	// Sealer signs the pings. If it is nil, pings are sent unsigned.
	Sealer Sealer
	// Logger and Registerer receive the logs and metrics. Either may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// Jitter returns uniformly distributed numbers in [0, 1); nil means math/rand/v2.
	Jitter func() float64
	// Now returns the timestamp to put in a ping; nil means time.Now. It does not affect scheduling.
	Now func() time.Time
}

// AdvertisedPort returns the port to register for a node that listens at bound. The control plane takes the host from the ping's
// source address. The error names the settings to change.
func AdvertisedPort(bound net.Addr) (string, error) {
	text := ""
	if bound != nil {
		text = bound.String()
	}
	_, port, err := net.SplitHostPort(text)
	if err != nil || !isPort(port) {
		return "", fmt.Errorf("AQUIFER_LISTEN or PORT must give the API a TCP port that the control plane at AQUIFER_REGISTRY_URL can call, got %q", text)
	}
	return port, nil
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

// withDefaults returns c with its zero fields filled in, or an error that lists what is wrong with it.
func (c Config) withDefaults() (Config, error) {
	var errs []error
	check := func(ok bool, name, rule, value string) {
		if !ok {
			errs = append(errs, fmt.Errorf("%s must be %s, got %q", name, rule, value))
		}
	}
	if u, err := url.Parse(c.URL); err != nil || u.Hostname() == "" {
		errs = append(errs, errors.New("AQUIFER_REGISTRY_URL must be an absolute URL")) // the URL is omitted because it may contain a secret
	}
	check(c.Interval == 0 || c.Interval >= time.Second, "AQUIFER_REGISTRY_INTERVAL_SECONDS", "at least 1", c.Interval.String())
	check(isPort(c.Port), "AQUIFER_LISTEN or PORT", "a port from 1 to 65535", c.Port)
	if c.Transport == nil {
		errs = append(errs, errors.New("registry: no Transport"))
	}
	c.Interval = cmp.Or(c.Interval, DefaultInterval)
	c.Withdrawal = cmp.Or(c.Withdrawal, DefaultWithdrawal)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Jitter == nil {
		c.Jitter = rand.Float64
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	return c, errors.Join(errs...)
}
