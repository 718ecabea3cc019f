package main

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// jobCommand groups the commands that submit and inspect jobs.
type jobCommand struct {
	Submit  submitCommand  `cmd:"" help:"Submit a job, or a file of jobs, and print the ids."`
	Get     getCommand     `cmd:"" help:"Show a job, its attempts and its result."`
	Watch   watchCommand   `cmd:"" help:"Print a job's events until it finishes."`
	List    listCommand    `cmd:"" help:"List jobs, the newest first."`
	Cancel  cancelCommand  `cmd:"" help:"Cancel an unfinished job, or all that match a filter."`
	Group   groupCommand   `cmd:"" help:"Count the members of a group, or cancel it with the jobs after it."`
	Redrive redriveCommand `cmd:"" help:"Run a finished job again, or all that match a filter."`
	Delete  deleteCommand  `cmd:"" help:"Delete finished jobs, by id or by filter."`
}

// nonEmpty is a flag or argument that rejects the empty string. An empty value usually comes from an unset shell variable and must not
// select the default: a random idempotency key, for example, would create a duplicate job.
type nonEmpty string

// UnmarshalText rejects empty text.
func (f *nonEmpty) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		return errors.New("must not be empty")
	}
	*f = nonEmpty(text)
	return nil
}

// nodeFlags select the node that a command connects to. If a command embeds them, its Run method may take the node's *client.Client.
type nodeFlags struct {
	Server string `env:"AQUIFER_SERVER" default:"http://localhost:8080" placeholder:"URL" help:"Address of the node (default: ${default})."`
}

// shown returns the node's address for a message.
func (f nodeFlags) shown() string { return display.URL(f.Server) }

// url returns the node's base URL.
func (f nodeFlags) url() string {
	address := f.Server
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	return strings.TrimSuffix(address, "/")
}

// client returns a client of the node.
func (f nodeFlags) client(p *process) (*client.Client, error) {
	base, _ := http.DefaultTransport.(*http.Transport)
	c, err := client.New(f.url(), f.transport(p, base))
	if err != nil {
		return nil, &exitError{code: exitUsage, err: fmt.Errorf("--server or %s: %w", serverVar, err)}
	}
	return c, nil
}

// explain converts a client error into an exit code and a message that the user can act on.
func (f nodeFlags) explain(err error) error {
	var rejection *fault.Error
	var response *client.Error
	var network *net.OpError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &response) && needsToken(response.Status):
		return explainToken(response.Fault.Detail)
	case errors.As(err, &rejection):
		return explainRejection(rejection, err)
	case errors.As(err, &network) && network.Op == "dial":
		return fail(exitTryLater, "no node answers at %s: %w\nStart one with aquifer serve, or name another with --server or %s.",
			f.shown(), network.Err, serverVar)
	case errors.Is(err, errNoResponse):
		return fail(exitTryLater, "the node at %s: %w", f.shown(), err)
	case errors.Is(err, client.ErrForeign):
		return fail(exitUsage, "the server at %s is not an Aquifer node; name one with --server or %s: %w", f.shown(), serverVar, err)
	default:
		return fmt.Errorf("the node at %s: %w", f.shown(), err)
	}
}

func needsToken(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// isForbidden reports whether err is a 403, with which a node rejects a valid token that does not allow the request.
func isForbidden(err error) bool {
	response, ok := errors.AsType[*client.Error](err)
	return ok && response.Status == http.StatusForbidden
}

// explainToken returns the error for a request that failed the node's token check.
func explainToken(detail string) error {
	if strings.Contains(detail, "AQUIFER_TRUSTED_NETWORKS") { // it names its remedies, and a token alone is none
		return fail(exitUsage, "the node rejected the request: %s", printable(detail))
	}
	return fail(exitUsage, "the node rejected the request: %s\nSet %s to a token that allows the command.", printable(detail), client.TokenVariable)
}

// explainRejection maps a node's error response to an exit code and a one-sentence message.
func explainRejection(rejection *fault.Error, err error) error {
	switch rejection.Kind {
	case fault.Invalid, fault.TooLarge, fault.Mismatch:
		return fail(exitUsage, "the node rejected the request: %s", rejection.Detail)
	case fault.NotFound:
		return fail(exitNotFound, "%s", rejection.Detail)
	case fault.Overloaded, fault.Draining, fault.Unavailable:
		return fail(exitTryLater, "the node temporarily rejected the request: %s%s", rejection.Detail, retryHint(rejection.RetryAfter))
	default:
		return err
	}
}

func retryHint(wait time.Duration) string {
	if wait <= 0 {
		return ""
	}
	return fmt.Sprintf("; try again in %d s", int64((wait+time.Second-1)/time.Second))
}
