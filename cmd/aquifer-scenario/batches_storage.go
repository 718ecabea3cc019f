package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const (
	// smallStoreBytes limits a store or Valkey. A user gets a third, which holds the scenario's batch or its spare file, but not both.
	smallStoreBytes = 48 << 20
	spareFileBytes  = 12 << 20
)

// limitStores limits the store of every node.
func (r *batchRun) limitStores() error {
	r.set("AQUIFER_DB_MAX_BYTES", strconv.Itoa(smallStoreBytes))
	return nil
}

// limitValkey limits Valkey from its start, because an idle node would notice a change only after ten seconds.
func (r *batchRun) limitValkey() error {
	r.valkey.Args = append(r.valkey.Args, "--maxmemory", strconv.Itoa(smallStoreBytes))
	return nil
}

// uploadSpare stores a file that takes most of the user's space.
func (r *batchRun) uploadSpare(ctx context.Context) error {
	resp, err := r.uploadText(ctx, r.members[0], noise(spareFileBytes))
	if err != nil {
		return err
	}
	return json.Unmarshal(resp.Body, &r.spare)
}

// fullShare checks that only the batch's user waits for the given store, also after a restart, until an admin deletes the spare file.
func (r *batchRun) fullShare(store string) step {
	check := inOrder(after(5*time.Second), r.waitsWith(store), r.uploadGets(http.StatusTooManyRequests), r.otherUserWorks)
	m := r.members[len(r.members)-1]
	afterRestart := inOrder(do(m.terminate), m.start, check)
	return inOrder(check, afterRestart, func(ctx context.Context) error {
		resp, err := r.sendAs(ctx, "", harness.Request{Method: http.MethodDelete, URL: "http://" + m.Addr + "/files/" + r.spare.ID})
		if err != nil || !resp.OK() {
			r.outcome.fault("an admin's deletion of the file got %d: %v", resp.Status, err)
		}
		return nil
	})
}

// otherUserWorks notes a fault unless a second user can chat and upload at every node.
func (r *batchRun) otherUserWorks(ctx context.Context) error {
	for _, m := range r.up() {
		base := "http://" + m.Addr + batchAPI
		chat := fmt.Sprintf(`{"model":%q,"messages":[{"role":"user","content":"chat-%d"}]}`, batchModel, time.Now().UnixNano())
		contentType, form := uploadForm([]byte(noise(1 << 20)))
		for _, q := range []harness.Request{
			{URL: base + "/chat/completions", Body: []byte(chat), Header: http.Header{"Content-Type": {"application/json"}}},
			{URL: base + "/files", Body: form, Header: http.Header{"Content-Type": {contentType}}},
		} {
			q.Method = http.MethodPost
			resp, err := r.sendAs(ctx, "other", q)
			if err != nil || !resp.OK() {
				r.outcome.fault("another user's POST %s got %d %.200s: %v", q.URL, resp.Status, resp.Body, err)
			}
			var file batchwire.File
			if json.Unmarshal(resp.Body, &file) == nil && file.Object == "file" {
				_, _ = r.sendAs(ctx, "other", harness.Request{Method: http.MethodDelete, URL: q.URL + "/" + file.ID}) // or it only takes space
			}
		}
	}
	return nil
}

// sendAs sends a request with the admin token, as the given user unless that is "".
func (r *batchRun) sendAs(ctx context.Context, user string, q harness.Request) (harness.Response, error) {
	q.Header = http.Header{"Authorization": {"Bearer " + batchAPIKey}, "X-Aqueduct-Token": {adminToken}, "Content-Type": q.Header["Content-Type"]}
	if user != "" {
		q.Header.Set("X-Aqueduct-User-Id", user)
	}
	return q.Send(ctx, r.http, time.Minute)
}
