package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// sinks runs the target and the webhook receiver. Requests to both carry the job's key in the URL.
type sinks struct {
	ledger *ledger
	stops  []func() error
	failed sync.Map // the keys whose webhook the receiver has failed once
}

// busySuffix marks the keys of jobs whose first attempt the target rejects with 503, so that they wait on their node.
const busySuffix = "-busy"

// busyFor is the Retry-After of that rejection, in seconds.
const busyFor = "3"

func newSinks(l *ledger, targetAddr, receiverAddr string) (*sinks, error) {
	s := &sinks{ledger: l}
	for addr, handle := range map[string]http.HandlerFunc{targetAddr: s.target, receiverAddr: s.receive} {
		ln, err := listen(addr)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("sinks: %w", err), s.close())
		}
		s.stops = append(s.stops, serve(ln, handle))
	}
	return s, nil
}

func nodeOf(r *http.Request) endpoint { return endpoint(r.Header.Get("X-Aqueduct-Node-Id")) }

func (s *sinks) target(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body) // the request counts even if the node disconnects
	key := r.URL.Query().Get("key")
	c := event{
		At: time.Now(), Node: nodeOf(r), Job: r.Header.Get("X-Aqueduct-Job-Id"), Attempt: r.Header.Get("X-Aqueduct-Attempt"),
	}
	c.Executed = !has(key, busySuffix) || c.Attempt != "1"
	c.Damaged = err == nil && string(body) != bodyOf(key)
	s.ledger.record(key, harness.Called, c)
	h := w.Header()
	h.Set("X-Aqueduct-Rps", "100000")
	h.Set("X-Aqueduct-Max-Concurrent", "1024")
	if !c.Executed {
		h.Set("Retry-After", busyFor)
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if has(key, slowSuffix) {
		ctxtime.Sleep(r.Context(), slowFor)
	}
	fmt.Fprintln(w, "done")
}

func (s *sinks) receive(w http.ResponseWriter, r *http.Request) {
	var told struct {
		Job    string `json:"job_id"`
		Status string `json:"status"`
	}
	if err := json.NewDecoder(r.Body).Decode(&told); err != nil { // the node died while sending, and will deliver again
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	key := r.URL.Query().Get("key")
	if has(key, flakySuffix) {
		if _, again := s.failed.LoadOrStore(key, true); !again {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
	}
	s.ledger.record(key, harness.Delivered, event{
		At: time.Now(), Node: nodeOf(r), Delivery: r.Header.Get("X-Aqueduct-Delivery-Id"), Job: told.Job, Status: told.Status,
	})
}

func (s *sinks) close() (err error) {
	for _, stop := range s.stops {
		err = errors.Join(err, stop())
	}
	return err
}
