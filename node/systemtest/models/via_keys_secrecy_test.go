package models_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// echoKey returns the responses in which a backend may quote PlantedKey.
func echoKey() map[string]nodetest.Reply {
	const text = "bad key " + fixture.PlantedKey
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return map[string]nodetest.Reply{
		"success":    nodetest.Text(text).With("X-Echo", fixture.PlantedKey).With("Location", "/next?key="+fixture.PlantedKey),
		"long":       nodetest.Text(strings.Repeat(text, 10_000)),
		"error":      nodetest.Status(400).Body(text),
		"compressed": nodetest.Status(422).With("Content-Encoding", "gzip").Body(packed.String()),
		"chunks": nodetest.Raw("HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\nTrailer: X-Echo\r\n\r\n" +
			fmt.Sprintf("d\r\n%s\r\n%x\r\n%s\r\n0\r\nX-Echo: %s\r\n\r\n", text[:13], len(text)-13, text[13:], fixture.PlantedKey)),
		"malformed": nodetest.Raw("POST /chat?key=" + fixture.PlantedKey + " HTTP/1.1\r\n\r\n"),
		"revoked":   nodetest.Status(401).Body(text),
	}
}

func TestBackendKeyAndTokenAreNeverShown(t *testing.T) {
	for name, reply := range echoKey() {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Node.MayFail = true
				s.Target.Reply(reply)
				c := s.StartViaRequest("POST", "/via/api/chat?key="+fixture.AdasToken, "question", "Idempotency-Key", "k", "Accept-Encoding", "gzip").Wait()
				if !strings.Contains(c.Body, strings.Repeat("*", len(fixture.PlantedKey))) {
					t.Errorf("got %d %.200q, error %v", c.Status, c.Body, c.Err)
				}
				shown := fmt.Sprint(c.Header, c.Body, s.Node.Log())
				job := "/jobs/" + c.ID()
				for _, path := range []string{job, job + "/response", "/jobs", "/routes", "/pools", "/targets", "/health", "/stats", "/metrics"} {
					got := s.StartViaRequest("GET", path, "", "X-Aqueduct-Token", fixture.APIToken).Wait()
					shown += fmt.Sprint(got.Header, got.Body)
				}
				for _, secret := range []string{"PLANTED", fixture.AdasToken} {
					if at := strings.Index(shown, secret); at >= 0 {
						t.Errorf("%s is shown in %.300s", secret, shown[max(at-200, 0):])
					}
				}
			}, fixture.KeyedRoute(), fixture.WithUserTokens, func(c *node.Config) { c.Auth.AdminTokens = []string{fixture.APIToken} })
		})
	}
}

func TestWebSocketGetsTheBackendKey(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s, seen := fixture.NewWSStage(t, f), make(chan http.Header, 1)
		s.Respond(nil, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/socket" {
				seen <- r.Header
			}
			fixture.EchoSocket(w, r)
		})
		n := f.Node("one", fixture.WithUserTokens, fixture.KeyedRoute(func(b *node.Backend) { b.URL = "http://backend.test" }))

		s.OpenViaSocket(n, fixture.WSHeader("Authorization", "Bearer "+fixture.AdasToken))
		if got := <-seen; got.Get("Authorization") != "Bearer "+fixture.PlantedKey {
			t.Errorf("the backend got %v", got)
		}
		conn, _ := s.OpenViaSocket(n, fixture.Offer("chat", "openai-insecure-api-key."+fixture.AdasToken, "openai-project.p"))
		if got := <-seen; got.Get("Sec-Websocket-Protocol") != "chat, openai-insecure-api-key."+fixture.PlantedKey || got.Get("Authorization") != "" {
			t.Errorf("the backend got %v", got)
		}
		if conn.Subprotocol() != "chat" {
			t.Errorf("the subprotocol is %q", conn.Subprotocol())
		}
		if _, resp := s.ViaSocket(t.Context(), n, fixture.Offer("chat", "openai-insecure-api-key.wrong")); resp.Status != http.StatusUnauthorized {
			t.Errorf("a wrong token got %d", resp.Status)
		}
	})
}

func TestModelListIsFetchedWithTheBackendKey(t *testing.T) {
	for header, scheme := range map[string]string{"Authorization": "Bearer ", "X-Api-Key": ""} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
				if q.Header.Get(header) != scheme+fixture.PlantedKey {
					return nodetest.Status(http.StatusUnauthorized)
				}
				return nodetest.Text(`{"object": "list", "data": [{"id": "m", "object": "model", "owned_by": "` + fixture.PlantedKey + `"}]}`)
			})
			s.StartViaRequest("POST", "/via/api/v1/chat/completions", `{"model": "m"}`, header, scheme+fixture.AdasToken).Want(t, 200, "")
			list := s.StartViaRequest("GET", "/via/api/v1/models", "", header, scheme+fixture.AdasToken).Want(t, 200, `"id":"m"`)
			if sent := fmt.Sprint(s.Target.Requests()); strings.Contains(list.Body, "PLANTED") || strings.Contains(sent, fixture.AdasToken) {
				t.Errorf("the client got %s, and the backend %s", list.Body, sent)
			}
		}, fixture.WithUserTokens, fixture.RouteWith(
			node.Backend{URL: "http://target.test", APIKey: fixture.PlantedKey}, node.Backend{URL: "http://receiver.test", Models: map[string]string{"n": "n"}}))
	}
}
