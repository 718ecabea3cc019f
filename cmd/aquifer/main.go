// On macOS and Windows, SSL_CERT_FILE would replace the system's authorities. Users there set it for other programs, often to a
// company's authority alone.
//go:debug x509sslcertoverrideplatform=0

// Command aquifer runs an Aquifer node and is the command-line client for one.
//
// It is a thin wrapper around package node. It reads arguments, environment variables and signals, and maps errors to exit codes. It
// contains no job logic. See docs/reference/cli.md for the commands.
package main

import (
	"io"
	"os"
)

func main() {
	hostname, _ := os.Hostname() // if the node then has no ID, the configuration check reports it
	p := &process{
		args:     os.Args[1:],
		environ:  os.Environ(),
		hostname: hostname,
		stdin:    os.Stdin,
		stdout:   os.Stdout,
		stderr:   os.Stderr,
		exit:     os.Exit,
	}
	os.Exit(int(run(p)))
}

// process holds a command's arguments, environment and standard streams, so that tests can substitute them.
type process struct {
	args    []string // without the program's name
	environ []string // as os.Environ returns it
	// hostname is the default node ID. It is empty if the machine has no name.
	hostname string
	stdin    io.Reader
	stdout   io.Writer
	stderr   io.Writer
	// exit terminates the process immediately. It is called on a second signal.
	exit func(code int)
}

// open opens a file for reading. The path "-" is standard input.
func (p *process) open(path string) (io.ReadCloser, error) {
	if path == "-" {
		return io.NopCloser(p.stdin), nil
	}
	return os.Open(path)
}
