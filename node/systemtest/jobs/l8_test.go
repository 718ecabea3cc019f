package jobs_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/l8"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const receiverTrustFile = "/data/l8-trust/receiver.test.json"

func TestL8RoutesOfANode(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c, b64 := s.Node.Client(), base64.StdEncoding
		m, err := c.L8Metadata(t.Context())
		health, _ := c.Health(t.Context())
		if err != nil || m.ProtocolVersion != "0.2" || m.ServiceName != "aquifer" || health.L8Protocol != "0.2" || health.L8PublicKey != m.PublicKey {
			t.Fatalf("got %+v, %+v, %v", m, health, err)
		}
		public, private, _ := ed25519.GenerateKey(rand.Reader)
		challenge := l8.Challenge{
			ChallengeID: "id", Nonce: "n", Timestamp: time.Now().Unix(), SenderPublicKey: b64.EncodeToString(public),
			Signature: b64.EncodeToString(ed25519.Sign(private, []byte("id:n"))),
		}
		got, err := c.L8Challenge(t.Context(), challenge)
		key, _ := b64.DecodeString(m.PublicKey)
		if signature, _ := b64.DecodeString(got.ReceiverSignature); err != nil || !ed25519.Verify(key, []byte("id:n"), signature) {
			t.Errorf("got %+v, %v", got, err)
		}
		if _, err := c.L8Challenge(t.Context(), challenge); !fault.Is(err, fault.Invalid) {
			t.Errorf("replay: %v", err)
		}
		if status, h, text := s.Send("GET", "/l8-spec", nil, nil); status != 200 || h.Get("Content-Type") != "text/markdown; charset=utf-8" || !strings.HasPrefix(text, "# L8 0.2") {
			t.Errorf("got %d %v %.20q", status, h, text)
		}
		s.Node.Kill(nodetest.PowerCut)
		s.Node.Start()
		if after, err := s.Client(s.Node, "later.test").L8Metadata(t.Context()); after.PublicKey != m.PublicKey {
			t.Errorf("the key after a power cut is %q, %v", after.PublicKey, err)
		}
	})
}

func TestL8TrustSurvivesARestartAndAKeyRotation(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		requireL8(s, s.Receiver.Server, false)
		before := deliver(s)
		s.Node.Stop()
		if err := s.Node.Disk.FS().Remove("/data/.l8-key"); err != nil {
			t.Fatal(err)
		}
		s.Node.Start()
		if after := deliver(s); after.Header.Get("X-L8-Key-Id") == before.Header.Get("X-L8-Key-Id") || !json.Valid(after.Body) {
			t.Errorf("got %v %q", after.Header, after.Body)
		}
		wantProbes(s, s.Receiver.Server, 1)
	})
}

func TestL8RetryIsNotAReplay(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		r := requireL8(s, s.Receiver.Server, true)
		s.Receiver.Answer(func(req nodetest.Request) nodetest.Reply {
			if reply := r.reply(req); req.N > 1 {
				return reply
			}
			return nodetest.Status(503).With("Retry-After", "600")
		})
		id := s.Submit()
		fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 2")
		got, sent := r.payloads(), s.Receiver.Requests()[1]
		if len(got) != 2 || got[0] != got[1] || !strings.Contains(got[0], id) || strings.Contains(string(sent.Body), id) ||
			strings.Join(sent.Header["Content-Type"], ",") != "application/l8-encrypted" {
			t.Errorf("accepted %q from %v", got, sent.Header)
		}
	})
}

func writeTrustFile(s *fixture.Stage, content string) {
	s.T.Helper()
	f, err := s.Node.Disk.FS().Create(receiverTrustFile, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = io.WriteString(f, content)
	}
	if err != nil || f.Close() != nil {
		s.T.Fatal(err)
	}
}

func trustFile(encryptionKey string) string {
	return `{"domain":"http://receiver.test","public_key":"` + base64.StdEncoding.EncodeToString(make([]byte, 32)) +
		`","capabilities":["encrypted_payloads"],"encryption_public_key":"` + encryptionKey + `"}`
}

func TestL8TrustFileChangesApplyWithoutARestart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		deliver(s)
		<-time.After(time.Second)
		writeTrustFile(s, trustFile(requireL8(s, s.Receiver.Server, true).Metadata().EncryptionPublicKey))
		deliver(s)
		wantProbes(s, s.Receiver.Server, 1) // the added file replaces the handshake

		requireL8(s, s.Receiver.Server, true) // new keys
		fixture.WantStory(t, s.Settled(s.Submit()), "completed 200: 200; rejected after 1")
		if err := s.Node.Disk.FS().Remove(receiverTrustFile); err != nil {
			t.Fatal(err)
		}
		deliver(s)
		writeTrustFile(s, "{")
		deliver(s)
		wantProbes(s, s.Receiver.Server, 3)
	})
}

func TestL8DeliveryThatCannotBeEncryptedIsNotSent(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		writeTrustFile(s, trustFile(base64.StdEncoding.EncodeToString(make([]byte, 32)))) // a key of low order
		fixture.WantStory(t, s.Settled(s.Submit()), "completed 200: 200; failed after 11")
		if n := len(s.Receiver.Requests()); n > 0 {
			t.Errorf("%d requests", n)
		}
	})
}

func TestReceiverWithoutL8CostsOneProbeInFiveMinutes(t *testing.T) {
	for name, tt := range map[string]struct {
		reply nodetest.Reply
		delay time.Duration
	}{
		"404":          {nodetest.Status(404), 0},
		"200 to all":   {nodetest.Text(`{"ok":true}`), 0},
		"HTML":         {nodetest.Text("<html>"), 0},
		"redirect":     {nodetest.Status(302).With("Location", "/hook"), 0},
		"503":          {nodetest.Status(503), 0},
		"huge":         {nodetest.Text(strings.Repeat(" ", 2<<20)), 0},
		"hangs":        {nodetest.Hang(), 5 * time.Second},
		"endless body": {nodetest.Text("{").Announce(100), 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Receiver.AnswerL8(always(tt.reply))
				start := time.Now()
				for range 20 {
					s.Submit()
				}
				s.Node.WaitIdle()
				got := s.Receiver.Requests()
				if took := got[0].At.Sub(start); len(got) != 20 || fixture.SignedWithL8(got[0]) || took.Truncate(time.Second) != tt.delay {
					t.Errorf("%d deliveries, the first after %v", len(got), took)
				}
				<-time.After(time.Until(start.Add(299 * time.Second)))
				deliver(s)
				wantProbes(s, s.Receiver.Server, 1)
				requireL8(s, s.Receiver.Server, false)
				<-time.After(7 * time.Second)
				deliver(s)
				wantProbes(s, s.Receiver.Server, 2)
			}, fixture.Takes(100, 8))
		})
	}
}

func TestReceiverWithoutL8IsNotProbedForIts401(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(401))
		for range 3 {
			fixture.WantStory(t, s.Settled(s.Submit()), "completed 200: 200; rejected after 1")
		}
		wantProbes(s, s.Receiver.Server, 1)
	})
}

func TestL8ReceiverThatWasDownLosesNoWebhook(t *testing.T) {
	t.Run("behind a load balancer", func(t *testing.T) {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Receiver.AnswerL8(always(nodetest.Status(502)))
			s.Receiver.Reply(nodetest.Status(502))
			id := s.Submit()
			<-time.After(2 * time.Second)
			requireL8(s, s.Receiver.Server, false)
			fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 3")
		})
	})
	t.Run("refusing connections", func(t *testing.T) {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			requireL8(s, s.Receiver.Server, true)
			s.Receiver.Stop()
			id := s.Submit()
			<-time.After(2 * time.Second)
			s.Receiver.Start()
			fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 3")
			if n := len(s.Receiver.Requests()); n != 1 {
				t.Errorf("%d requests, want only the encrypted one", n)
			}
		})
	})
}

// The receiver's metadata names another host for the challenge.
func TestL8ChallengeOnAnotherHost(t *testing.T) {
	for name, tt := range map[string]struct {
		edit             func(*node.Config)
		wrongKey         bool
		reached, trusted bool
	}{
		"allowed":             {func(*node.Config) {}, false, true, true},
		"not the key's owner": {func(*node.Config) {}, true, true, false},
		"domain not allowed":  {func(c *node.Config) { c.AllowedWebhookDomains = []string{"receiver.test"} }, false, false, false},
		"private address":     {func(c *node.Config) { c.Egress, c.EgressAllow = "public", []string{"receiver.test", "target.test"} }, false, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				other := s.Add(nodetest.NewServer(s.Net.MachineAt("other.test", "10.0.0.9"), "80"))
				m := requireL8(s, other, false).Metadata()
				if m.ChallengeEndpoint = other.URL(l8.ChallengePath); tt.wrongKey {
					m.PublicKey = requireL8(s, s.Fleet.Target("third.test"), false).Metadata().PublicKey
				}
				raw, _ := json.Marshal(m)
				s.Receiver.AnswerL8(always(nodetest.Text(string(raw))))
				trusted := fixture.SignedWithL8(deliver(s))
				if log := strings.Join(s.Node.Log(), "\n"); trusted != tt.trusted || strings.Contains(log, "L8 handshake failed") == trusted ||
					tt.reached != (trusted || strings.Contains(log, "receiver_signature does not match")) {
					t.Errorf("trusted: %v\n%s", trusted, log)
				}
			}, tt.edit)
		})
	}
}

func TestDrainBatchesAndPingsAreSignedAndEncrypted(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		sink, registry := s.Fleet.Target("sink.test"), s.Fleet.Target("registry.test")
		batches, pings := requireL8(s, sink, true), requireL8(s, registry, true)
		s.Node.Stop()
		s.Node.Configure(func(c *node.Config) {
			c.Drain.Enabled, c.Drain.WebhookURL, c.Registry.URL = true, sink.URL("/ledger"), registry.URL("/register")
		})
		registry.AnswerL8(always(nodetest.Status(http.StatusBadGateway))) // the first ping is unsigned and rejected
		s.Node.Start()
		<-time.After(100 * time.Millisecond)
		registry.AnswerL8(pings.reply)
		id := s.Submit()
		s.Settled(id)
		<-time.After(time.Minute)
		s.Node.Stop()
		if got := batches.payloads(); len(got) != 1 || !strings.Contains(got[0], id) {
			t.Errorf("batches %q", got)
		}
		got, sent := pings.payloads(), registry.Requests()
		if len(got) != len(sent)-1 || len(got) < 5 || !strings.Contains(got[len(got)-1], `"offline"`) {
			t.Errorf("%d pings were sent, and these were accepted: %q", len(sent), got)
		}
		for _, r := range append(sink.Requests(), sent...) {
			if err := verifyStandard(t, webhookSecret(1), r); err != nil {
				t.Errorf("%s: %v", r.Path, err)
			}
		}
	}, webhookSecrets(1))
}

func TestUsersBlockedWebhookLeavesNoOtherUnsigned(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		inner := s.Add(nodetest.NewServer(s.Net.MachineAt("inner.test", "10.0.0.9"), "80"))
		requireL8(s, inner, false)
		for _, user := range []string{"bob", "app"} {
			s.As(user, "POST", "/jobs", `{"user_id":"bob","idempotent_key":"`+user+
				`","method":"GET","url":"http://target.test/","webhook_url":"http://inner.test/"}`).Want(t, 201, "")
			time.Sleep(10 * time.Millisecond)
		}
		s.Node.WaitIdle()
		if got := inner.Requests(); len(got) != 1 || !fixture.SignedWithL8(got[0]) {
			t.Errorf("got %d webhooks, want only the signed one of the API token", len(got))
		}
	}, fixture.WithUserTokens, func(c *node.Config) { c.Auth.APITokens = []string{"token-of-app"} })
}
