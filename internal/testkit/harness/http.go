package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"time"
)

// Request is an HTTP request whose response fits into memory.
type Request struct {
	Method, URL string
	Header      http.Header
	Body        []byte
}

// Response is the response to a Request. Its status is 0 if none arrived.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// OK reports whether the status is 200.
func (r Response) OK() bool { return r.Status == http.StatusOK }

// Send sends the request. If the body of the response breaks off, Send returns the part that arrived and an error.
func (r Request) Send(ctx context.Context, client *http.Client, timeout time.Duration) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.Method, r.URL, bytes.NewReader(r.Body))
	if err != nil {
		return Response{}, err
	}
	maps.Copy(req.Header, r.Header)
	resp, err := client.Do(req)
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return Response{Status: resp.StatusCode, Header: resp.Header, Body: body}, err
}

// Get sends a status request. It closes the connection, which would otherwise count among the server's open files.
func Get(ctx context.Context, url string) (Response, error) { return GetWithToken(ctx, url, "") }

// GetWithToken is like Get, and sends a bearer token unless it is empty.
func GetWithToken(ctx context.Context, url, token string) (Response, error) {
	header := make(http.Header)
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return Request{Method: http.MethodGet, URL: url, Header: header}.Send(ctx, client, 5*time.Second)
}

// Serve serves requests on ln until ctx ends, and then closes all connections.
func Serve(ctx context.Context, ln net.Listener, handler http.Handler) error {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() }) // Serve reports the end
	defer stop()
	if err := server.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}
