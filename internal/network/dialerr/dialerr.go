// Package dialerr recognizes the failures to connect that do not show that the other host is down.
package dialerr

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"syscall"
)

// Shortage returns the errno in err if this machine is out of file descriptors or memory, and otherwise nil.
func Shortage(err error) error {
	lookup, named := errors.AsType[*net.DNSError](err) // a DNSError keeps only the text of the errno
	for _, reason := range [...]syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM} {
		if errors.Is(err, reason) || named && strings.HasSuffix(lookup.Err, reason.Error()) {
			return reason
		}
	}
	return nil
}

// NoSocket reports whether this machine could not open a socket: it has a Shortage, or no free local port.
func NoSocket(err error) bool { return Shortage(err) != nil || errors.Is(err, syscall.EADDRNOTAVAIL) }

// BadCertificate reports whether this process has rejected the other host's TLS certificate.
func BadCertificate(err error) bool {
	rejected, _ := errors.AsType[*tls.CertificateVerificationError](err)
	return rejected != nil
}
