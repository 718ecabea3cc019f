package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	nodeclient "github.com/aquifer-fleet/aquifer/node/client"
)

// sees returns the members that the node considers active.
func (m *member) sees(ctx context.Context) (map[endpoint]bool, error) {
	health := nodeclient.Health{Cluster: &nodeclient.Cluster{}}
	if err := m.read(ctx, "/health", &health); err != nil {
		return nil, err
	}
	seen := make(map[endpoint]bool)
	for _, n := range health.Cluster.Nodes {
		if n.State == "" || n.State == "active" {
			seen[endpoint(n.ID)] = true
		}
	}
	return seen, nil
}

// replicationHealth is the replication section of GET /health.
type replicationHealth struct {
	State       string `json:"state"`
	WithoutCopy int    `json:"jobs_without_copy"`
	ToAdopt     int    `json:"jobs_to_adopt"`
}

// replication returns nil for a node without replication.
func (m *member) replication(ctx context.Context) (*replicationHealth, error) {
	var health struct {
		Replication *replicationHealth `json:"replication"`
	}
	err := m.read(ctx, "/health", &health)
	return health.Replication, err
}

// unfinished returns the number of the node's unfinished jobs, up to 100.
func (m *member) unfinished(ctx context.Context) (int, error) {
	var page struct {
		Jobs []json.RawMessage `json:"jobs"`
	}
	err := m.read(ctx, "/jobs?scope=node&status=queued&limit=100", &page)
	return len(page.Jobs), err
}

// jobIDs returns the IDs of all jobs that the node lists.
func (m *member) jobIDs(ctx context.Context) (map[string]bool, error) {
	ids := make(map[string]bool)
	for cursor := ""; ; {
		var page struct {
			Jobs []struct {
				ID string `json:"job_id"`
			} `json:"jobs"`
			Next string `json:"next_cursor"`
		}
		err := m.read(ctx, "/jobs?scope=node&limit=200"+cursor, &page)
		for _, j := range page.Jobs {
			ids[j.ID] = true
		}
		if err != nil || page.Next == "" {
			return ids, err
		}
		cursor = "&cursor=" + url.QueryEscape(page.Next)
	}
}

// logged returns an error unless the node has logged msg after the given time.
func (m *member) logged(msg string, after time.Time) error {
	log, err := os.ReadFile(filepath.Join(m.Dir, m.Name+".log"))
	if err != nil {
		return err
	}
	for line := range bytes.Lines(log) {
		var record struct {
			Time time.Time `json:"time"`
			Msg  string    `json:"msg"`
		}
		if json.Unmarshal(line, &record) == nil && record.Msg == msg && record.Time.After(after) {
			return nil
		}
	}
	return fmt.Errorf("%s has not logged %q", m.id, msg)
}

// read gets path directly from the node, bypassing all faults, and decodes the JSON response.
func (m *member) read(ctx context.Context, path string, into any) error {
	resp, err := harness.GetWithToken(ctx, "http://"+m.Addr+path, m.Env["AQUIFER_ADMIN_TOKENS"])
	if err != nil {
		return fmt.Errorf("ask %s: %w", m.id, err)
	}
	if err := json.Unmarshal(resp.Body, into); err != nil {
		return fmt.Errorf("response of %s to %s, %d: %w", m.id, path, resp.Status, err)
	}
	return nil
}
