package client_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// This example submits a job, follows its events until it finishes, and reads the result.
func Example() {
	node := fakeNode() // A real program passes its node's URL, such as http://localhost:8080.
	defer node.Close()

	c, err := client.New(node.URL, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx := context.Background()
	receipt, err := c.Submit(ctx, client.Submission{
		UserID:        "tenant-1",
		IdempotentKey: "invoice-42",
		Method:        http.MethodPost,
		URL:           "https://api.example.com/invoices",
		Headers:       map[string]string{"Idempotency-Key": "invoice-42"}, // The target may get the request twice.
		Body:          []byte(`{"amount":100}`),
		WebhookURL:    "https://app.example.com/results/invoice-42",
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	for event, err := range c.Watch(ctx, receipt.JobID, "") {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(event.Name)
	}
	job, err := c.Get(ctx, receipt.JobID)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(job.Result.ResponseStatus, job.Result.Body)
	// Output:
	// queued
	// dispatching
	// completed
	// 201 created
}

// This example calls a route over a connection that breaks in the middle of the response. An SDK takes the same client, as in
// openai.NewClient(option.WithBaseURL("http://localhost:8080/via/openai/v1"), option.WithHTTPClient(httpClient)).
func ExampleResumingTransport() {
	node := fakeNode()
	defer node.Close()

	httpClient := &http.Client{Transport: &client.ResumingTransport{}}
	resp, err := httpClient.Get(node.URL + "/via/llm/greeting")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	fmt.Println(string(body), err)
	// Output: Hello, world <nil>
}

// fakeNode serves canned responses in place of a running node.
func fakeNode() *httptest.Server {
	mux := http.NewServeMux()
	respond := func(pattern string, status int, contentType, body string) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", contentType)
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		})
	}
	respond("POST /jobs", http.StatusCreated, "application/json", `{"job_id":"1","status":"queued"}`)
	respond("GET /jobs/1/stream", http.StatusOK, "text/event-stream",
		"event: queued\ndata: {}\n\nevent: dispatching\ndata: {}\n\nevent: completed\ndata: {}\n\n")
	respond("GET /jobs/1", http.StatusOK, "application/json",
		`{"job_id":"1","status":"completed","result":{"response_status":201,"body":"created"}}`)
	mux.HandleFunc("GET /via/llm/greeting", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Aqueduct-Job-Id", "2")
		w.Header().Set("X-Aqueduct-Attempt", "1")
		w.Header().Set("Content-Length", "12") // the shorter body breaks the connection
		_, _ = io.WriteString(w, "Hello, ")
	})
	respond("GET /jobs/2/response", http.StatusOK, "text/plain", "world")
	return httptest.NewServer(mux)
}
