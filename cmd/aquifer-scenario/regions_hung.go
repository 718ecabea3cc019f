package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

const (
	hungStreams = 20
	// hungLimit is how long a client may wait for a response that a hung node will never finish.
	hungLimit = 20 * time.Second
)

// hungResult says how the relayed responses ended while a node was frozen.
type hungResult struct {
	node                     endpoint
	complete, aborted, stuck int
	longest                  time.Duration
}

// hungNodes freezes each node of iad in turn while ord relays streams from that region. One of the two receives the hops,
// and the other only owns some of the tenants.
func (f *regionalFleet) hungNodes(ctx context.Context) (results []hungResult, err error) {
	defer f.target.failFor()
	for _, m := range f.nodes[iad] {
		if err := inOrder(f.awaitAllLive, f.awaitClosedBreakers)(ctx); err != nil {
			return nil, err
		}
		f.target.failFor(ord)
		result, err := f.freezeDuringStreams(ctx, m)
		if err != nil {
			return nil, err
		}
		results = append(results, result)
	}
	return results, nil
}

func (f *regionalFleet) freezeDuringStreams(ctx context.Context, m *member) (hungResult, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	bodies, errs := make([]io.ReadCloser, hungStreams), make([]error, hungStreams)
	for i := range bodies { // One at a time, because ord would queue a burst while its target recovers.
		bodies[i], errs[i] = f.openStream(ctx, fmt.Sprint("stream-", m.id, "-", i), i)
	}
	if err := errors.Join(append(errs, m.Freeze())...); err != nil {
		return hungResult{}, err
	}
	start, limit := time.Now(), time.AfterFunc(hungLimit, cancel)
	defer limit.Stop()
	var clients sync.WaitGroup
	for i, body := range bodies {
		clients.Go(func() {
			defer body.Close()
			_, errs[i] = io.Copy(io.Discard, body)
		})
	}
	clients.Wait()
	result := hungResult{node: m.id, longest: time.Since(start)}
	for _, err := range errs {
		switch {
		case err == nil:
			result.complete++
		case errors.Is(err, context.Canceled):
			result.stuck++
		default:
			result.aborted++
		}
	}
	return result, m.Thaw()
}

// openStream sends a GET job to ord, and returns the response body once its headers have arrived.
func (f *regionalFleet) openStream(ctx context.Context, key string, node int) (io.ReadCloser, error) {
	url := "http://" + f.nodes[ord][node%nodesPerRegion].Addr + "/proxy"
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(f.jobJSON(key, key, http.MethodGet, "/stream")))
	if err != nil {
		return nil, err
	}
	resp, err := f.http.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("%s got the status %d", key, resp.StatusCode), resp.Body.Close())
	}
	return resp.Body, nil
}

func writeHung(w io.Writer, results []hungResult) {
	fmt.Fprintln(w, "| Frozen node | Streams complete | Aborted | Still waiting | Last one ended after s |")
	fmt.Fprintln(w, "|---|--:|--:|--:|--:|")
	for _, r := range results {
		fmt.Fprintf(w, "| %s | %d | %d | %d | %.1f |\n", r.node, r.complete, r.aborted, r.stuck, r.longest.Seconds())
	}
	fmt.Fprintln(w)
}

func checkHung(results []hungResult) (err error) {
	for _, r := range results {
		switch {
		case r.stuck > 0:
			err = errors.Join(err, fmt.Errorf("%s held %d responses for %v while it was frozen", r.node, r.stuck, hungLimit))
		case r.aborted == 0:
			err = errors.Join(err, fmt.Errorf("no response went through %s", r.node))
		}
	}
	return err
}
