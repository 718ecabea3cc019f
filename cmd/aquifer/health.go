package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// healthTimeout limits a health check. A slower node counts as unhealthy.
const healthTimeout = 5 * time.Second

// healthCommand is a health check for container engines, supervisors and scripts.
type healthCommand struct {
	Ready bool `help:"Check that the node accepts new jobs, not only that it responds."`
	nodeFlags
}

func (c *healthCommand) Run(p *process, node *client.Client) error {
	if own := ownTLSClient(c.Server, p.env("AQUIFER_TLS_CERT_FILE")); own != nil {
		node = own
	}
	ctx, cancel := context.WithTimeout(context.Background(), healthTimeout)
	defer cancel()
	status, err := c.check(ctx, node)
	if err != nil {
		// Container engines expect exit code 1 for every kind of unhealthy process.
		return &exitError{code: exitFailed, err: c.explain(err)}
	}
	_, err = fmt.Fprintln(p.stdout, printable(status))
	return err
}

func (c *healthCommand) check(ctx context.Context, node *client.Client) (status string, err error) {
	if c.Ready {
		return "ready", node.Ready(ctx)
	}
	h, err := node.Health(ctx)
	return h.Status, err
}

// ownTLSClient returns a client for a check that runs beside a node with a certificate, as in its container. Otherwise it returns nil.
// The certificate is rarely valid for localhost, so the client does not verify it, and sends no token.
func ownTLSClient(server, certFile string) *client.Client {
	u, err := url.Parse("//" + strings.TrimPrefix(strings.TrimPrefix(server, "http://"), "https://"))
	if err != nil || u.Hostname() != "localhost" || certFile == "" {
		return nil
	}
	unverified := &tls.Config{InsecureSkipVerify: true} //nolint:gosec // see above
	c, err := client.New("https://"+u.Host, &http.Transport{TLSClientConfig: unverified})
	if err != nil {
		return nil
	}
	c.Token = ""
	return c
}

func (*healthCommand) examples() string {
	return `Examples:
  aquifer health                                 check that the node is alive
  until aquifer health --ready; do sleep 1; done wait until a node takes jobs

The command prints ok, draining or ready and exits with 0. It exits with 1 on any failure, or if the
node does not respond within 5 s. A node is alive but not ready while it shuts down, has a full disk or
is still discovering its cluster, so do not restart a node because of --ready.
`
}
