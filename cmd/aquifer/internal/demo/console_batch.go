package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
)

const (
	// A batch of batchLines starts every batchSeconds. It takes most of that time at its user's limit.
	batchLines, batchSeconds = 300, 180
	batchUser                = "nightly"

	batchLine = `{"custom_id":"line-%d","method":"POST","url":"/v1/chat/completions",` +
		`"body":{"model":"small","messages":[{"role":"user","content":"Name a river."}],"max_tokens":200}}` + "\n"
	formField = "--demo\r\nContent-Disposition: form-data; name=%s\r\n\r\n%s\r\n"
)

// startBatch uploads a file to a route and runs it as a batch, as an SDK would.
func startBatch(ctx context.Context, transport http.RoundTripper, routeURL string) error {
	var lines strings.Builder
	for i := range batchLines {
		fmt.Fprintf(&lines, batchLine, i)
	}
	form := fmt.Sprintf(formField+formField+"--demo--\r\n", "purpose", "batch", "file", lines.String())
	file, err := create(ctx, transport, routeURL+"/v1/_aquifer/files", "multipart/form-data; boundary=demo", form)
	if err != nil {
		return err
	}
	batch := fmt.Sprintf(`{"input_file_id":%q,"endpoint":"/v1/chat/completions","completion_window":"24h"}`, file)
	_, err = create(ctx, transport, routeURL+"/v1/_aquifer/batches", "application/json", batch)
	return err
}

// create posts an object of batchUser, and returns its ID.
func create(ctx context.Context, transport http.RoundTripper, url, contentType, body string) (string, error) {
	req, err := newPost(ctx, url, batchUser, contentType, body)
	if err != nil {
		return "", err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("POST %s: the response had status %d", url, resp.StatusCode)
	}
	var created struct{ ID string }
	err = json.NewDecoder(resp.Body).Decode(&created)
	return created.ID, err
}
