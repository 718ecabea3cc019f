package answers

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

const (
	// slowTime is how long a response that is no stream must take to be kept.
	slowTime = 2 * time.Second
	// maxAnswerBytes limits what one answer keeps. A stream of events slides instead, and keeps recentBytes.
	maxAnswerBytes, recentBytes = 32 << 20, 16 << 20
	// inMemoryAnswers is the number of answers up to which each keeps its first sink.Window bytes in memory.
	inMemoryAnswers = 256
)

// Keep decides whether the response is worth keeping. If so, it returns the copy for the first connection, and the caller must call
// Fill. forClient changes headers as the node with the client's connection does.
func (a *Answer) Keep(resp *relay.Response, forClient func(http.Header)) *relay.Response {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	length, isRedirect := resp.Length(), resp.Status/100 == 3 // a browser follows a redirect without showing it to the script
	worthwhile := !isRedirect && length <= maxAnswerBytes && (length < 0 || time.Since(a.arrived) > slowTime)
	if !a.listed() || !worthwhile && !a.interrupted {
		a.unlist()
		return nil
	}
	a.kept, a.status, a.filling = a.table.cfg.Clients.Keep(resp), resp.Status, true
	a.header, a.encoded = resumedHeader(resp, a.request.Path), contentcoding.ClientDecodes(resp.Header) != nil
	forClient(a.header)
	close(a.decided)
	return a.kept.Open(0)
}

// Fill copies the body of the response that Keep has accepted, and reports whether it has got all of it.
func (a *Answer) Fill(ctx context.Context, resp *relay.Response) bool {
	spool := a.kept.Spool()
	slides := llm.FormatOf(resp.Header) != llm.Document && !a.encoded // a decoder needs the first byte
	var keepFrom, sizeThen int64
	checkedAt := time.Now()
	err := a.kept.Fill(ctx, resp, func() {
		if slides {
			keepFrom = max(keepFrom, spool.Size()-recentBytes)
		}
		if slides && resp.Standing != nil && time.Since(checkedAt) > holdTime { // a client that needs older bytes has outstayed its hold
			keepFrom, checkedAt, sizeThen = max(keepFrom, sizeThen), time.Now(), spool.Size()
		}
		spool.Forget(keepFrom)
		a.limit(spool)
	})
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	if errors.Is(err, sink.ErrNoClient) {
		a.lose()
	}
	if a.filling = false; !a.listed() {
		go spool.Drop()
	}
	return err == nil
}

// limit charges what the spool keeps, and drops that if it is too much. The open connections lose nothing.
func (a *Answer) limit(spool *sink.Spool) {
	t, bytes := a.table, spool.KeptBytes()
	fits := bytes <= maxAnswerBytes && !t.cfg.DiskStalled()
	t.mu.Lock()
	a.hasBytes = true
	if a.listed() {
		if fits = fits && t.charge(a.request, usage{bytes: bytes - a.bytes}); fits {
			a.bytes = bytes
		}
	}
	crowded := t.total.answers > inMemoryAnswers
	t.mu.Unlock()
	switch {
	case !fits:
		spool.Drop()
	case crowded:
		spool.Shrink()
	}
}
