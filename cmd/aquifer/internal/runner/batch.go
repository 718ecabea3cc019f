package runner

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"os"
	"syscall"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/batchrun"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// batchOwner tells the node how to find the batches of an aquifer batch that has exited or been killed.
type batchOwner struct {
	Path   string      // of the API at the node
	Header http.Header // with the API key, which this message does not put on disk
	Tag    string
}

// OpenBatch joins the user's node for aquifer batch, and returns a client of a provider's route. It replaces a node that dies. After
// leave, or the death of this process, the node drains the client's batches into journal.
func OpenBatch(o Options, api batchrun.API, provider, tag string, journal *os.File) (c *batchrun.Client, leave func(), err error) {
	o.batch = true
	env := newEnvironment(o.Environ)
	p, err := newPlan(o, env)
	if err != nil {
		return nil, nil, ConfigError{err}
	}
	path, err := p.batchPath(provider, env)
	if err != nil {
		return nil, nil, ConfigError{err}
	}
	m, err := newMember(o, p, env)
	if err != nil {
		return nil, nil, err
	}
	m.files = []syscall.Conn{journal}
	m.hello.Batch = &batchOwner{Path: path, Header: credentials(provider, api, env), Tag: tag}
	maps.Copy(m.hello.Batch.Header, o.BatchHeader)
	listener, err := m.listen("") // the fixed addresses are for aquifer run
	if err != nil {
		return nil, nil, err
	}
	if err := o.start(m, p, listener.Addr()); err != nil {
		return nil, nil, errors.Join(err, listener.Close())
	}
	base := "http://" + listener.Addr().String() + "/" + m.hello.Secret + path
	c = &batchrun.Client{BaseURL: base, Header: m.hello.Batch.Header, Transport: &http.Transport{}, Tag: tag, Temporary: true}
	return c, m.watchInBackground(o, listener), nil
}

// watchInBackground runs watch until leave is called.
func (m *member) watchInBackground(o Options, listener net.Listener) (leave func()) {
	left, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		if err := m.watch(left, func(string) {}); err != nil {
			o.printf("%v", err)
		}
		_, _ = m.conn.Close(), listener.Close()
	}()
	return func() {
		close(left)
		<-done
	}
}

// drainBatches keeps what the session's batches have paid for. The journal stays locked until it returns.
func (s *session) drainBatches(journal *os.File) {
	header := http.Header{"X-Aqueduct-User-Id": {s.User}}
	maps.Copy(header, s.Batch.Header)
	c := &batchrun.Client{
		BaseURL: "http://" + loopback + s.Batch.Path, Header: header, Transport: client.InProcess(s.node.Handler()),
		Tag: s.Batch.Tag, Temporary: true,
	}
	_ = c.Drain(context.Background(), journal) // the next run sends the lines that the journal lacks
}
