package dispatch

import (
	"errors"
	"net"
	"strings"
)

// redactAddresses returns the text of err without network addresses. A client could map a private network from the addresses
// that names resolve to and from the resolver's address.
func redactAddresses(err error) string {
	text := err.Error()
	if op, ok := errors.AsType[*net.OpError](err); ok {
		bare := *op
		bare.Source, bare.Addr = nil, nil
		text = strings.ReplaceAll(text, op.Error(), bare.Error())
	}
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		bare := net.DNSError{Name: lookup.Name, Err: dnsErrorText(lookup)}
		text = strings.ReplaceAll(text, lookup.Error(), bare.Error())
	}
	return text
}

// dnsErrorText describes why a name did not resolve. If the resolver was unreachable, e.Err contains the resolver's address,
// so the text is replaced.
func dnsErrorText(e *net.DNSError) string {
	switch {
	case e.IsTimeout:
		return "i/o timeout"
	case strings.Contains(e.Err, ": "):
		return "the resolver cannot be reached"
	default:
		return e.Err
	}
}

// timeoutError reports an attempt's timeout with the same text whether the context, the connection or the resolver noticed
// it.
type timeoutError struct {
	text string
	err  error
}

// Error returns the text without that of the underlying error.
func (e *timeoutError) Error() string { return e.text }

// Unwrap returns the underlying error.
func (e *timeoutError) Unwrap() error { return e.err }
