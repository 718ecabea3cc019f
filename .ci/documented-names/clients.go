package main

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/aquifer-fleet/aquifer/node/l8"
	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// useReceiver follows docs/guides/webhooks.md.
func useReceiver() error {
	public, identity, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	_ = l8.Config{Senders: l8.FetchKeys(nil, "http://localhost:8080")}
	receiver, err := l8.NewReceiver(l8.Config{Key: identity, EncryptionKey: (*ecdh.PrivateKey)(nil), Senders: l8.StaticKeys(public)})
	if err != nil {
		return err
	}
	got := httptest.NewRecorder()
	receiver.Handler(http.NotFoundHandler()).ServeHTTP(got, httptest.NewRequest(http.MethodPost, "/results", nil))
	if got.Code != http.StatusUnauthorized {
		return fmt.Errorf("an unsigned delivery gets %d", got.Code)
	}
	return nil
}

// useSocketClient follows docs/guides/websocket-gateway.md, with a node that rejects the handshake.
func useSocketClient() error {
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }))
	defer gateway.Close()
	c, err := client.New(client.Config{URL: gateway.URL, SessionID: "chat-42", Upstream: "ws://chat.internal/socket", Raw: true})
	if err != nil {
		return err
	}
	defer c.Close()
	c.Rewind()
	_ = client.Config{After: c.Cursor(), From: c.Cursor(), Last: 1, Inbox: true, Live: true}
	_, _ = c.Cancel, protocol.TypeJob
	ctx := context.Background()
	if _, err := c.Send(ctx, client.Command{Payload: []byte(`{"text":"hello"}`)}); err != nil {
		return err
	}
	err = c.Run(ctx, func(m protocol.Envelope) error { return fmt.Errorf("got %s %s", m.Type, m.Payload) })
	_ = []error{&client.GapError{}, &client.RefusedError{}, &client.CloseError{}}
	if _, ok := errors.AsType[*client.HandshakeError](err); !ok {
		return fmt.Errorf("a rejected handshake gives %v", err)
	}
	return nil
}
