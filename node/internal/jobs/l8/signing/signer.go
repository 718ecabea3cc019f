// Package signing signs what a node delivers: webhooks, drain batches and registry pings.
//
// Every delivery gets the Standard Webhooks headers if a secret is configured. A delivery gets an L8 signature, and is encrypted on
// request, if its receiver has completed the L8 handshake. The package also stores the node's key and its trusted receivers.
package signing

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/discovery"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Config configures a Signer.
type Config struct {
	Identity Identity
	// Secrets are the decoded Standard Webhooks secrets. Each one signs every delivery.
	Secrets [][]byte
	// Transport sends the requests of handshakes. It must not follow redirects.
	Transport http.RoundTripper
	// AllowsHost reports whether a challenge may be sent to a host other than the receiver's.
	AllowsHost func(host string) bool
	Logger     *slog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

// Signer signs deliveries. It is safe for concurrent use.
type Signer struct {
	cfg        Config
	receivers  discovery.Cache[receiver]
	handshakes *prometheus.CounterVec
	warnings   ratelog.Limiter
}

// maxReceivers bounds the memory for receivers, at about 400 bytes each.
const maxReceivers = 50_000

// New returns a signer.
func New(c Config) *Signer {
	s := &Signer{cfg: c, receivers: discovery.Cache[receiver]{Capacity: maxReceivers}}
	s.handshakes = promauto.With(c.Registerer).NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_l8_handshakes_total",
		Help: "L8 handshakes with receivers, by result: trusted, unsupported (the receiver has no L8) or failed.",
	}, []string{"result"})
	for _, result := range []string{resultTrusted, resultUnsupported, resultFailed} {
		s.handshakes.WithLabelValues(result)
	}
	return s
}

// Delivery is a JSON message for a receiver.
type Delivery struct {
	// Origin is the receiver, as job.TargetOf returns it.
	Origin string
	// ID is sent as webhook-id, and must not contain a dot. If it is empty, a random ID is sent.
	ID   string
	Body []byte
	// File, if not nil, has the body in place of Body. Load then reads it into memory, which only encryption needs.
	// Unless the delivery is encrypted, send gets a nil body.
	File *io.SectionReader
	Load func() ([]byte, error)
}

// hash writes the body to h.
func (d Delivery) hash(h io.Writer) (err error) {
	if d.File == nil {
		_, err = h.Write(d.Body)
	} else {
		_, err = io.Copy(h, io.NewSectionReader(d.File, 0, d.File.Size()))
	}
	return err
}

// Deliver performs the handshake with the receiver if necessary, signs d and calls send, which returns the response status or 0.
// The headers that send gets replace any others of the same name.
//
// If a receiver rejects an unsigned delivery after a failed handshake, Deliver repeats the handshake and calls send a second time.
// An error means that the delivery could not be read or encrypted, and was not sent.
func (s *Signer) Deliver(ctx context.Context, d Delivery, send func(headers []job.Header, body []byte) (status int)) error {
	r := s.receiver(ctx, d.Origin)
	headers, body, err := s.sign(d, r.trust)
	if err != nil {
		return err
	}
	if !s.retryHandshake(d.Origin, r, send(headers, body)) {
		return nil
	}
	if r = s.receiver(ctx, d.Origin); r.trust == nil {
		return nil
	}
	if headers, body, err = s.sign(d, r.trust); err == nil {
		send(headers, body)
	}
	return err
}

// sign returns the signature headers and the body to send. t is nil for a receiver without L8.
func (s *Signer) sign(d Delivery, t *trust) (headers []job.Header, body []byte, err error) {
	if t == nil && len(s.cfg.Secrets) == 0 {
		return nil, d.Body, nil
	}
	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	if t != nil {
		if headers, err = s.signL8(&d, t, timestamp); err != nil {
			s.warn("could not sign or encrypt a delivery", d.Origin, err)
			return nil, nil, fmt.Errorf("sign or encrypt the delivery: %w", err)
		}
	}
	if len(s.cfg.Secrets) > 0 {
		if d.ID == "" {
			d.ID = uuid.NewV4().String()
		}
		standard, err := standardHeaders(s.cfg.Secrets, d, timestamp)
		if err != nil {
			s.warn("could not sign a delivery", d.Origin, err)
			return nil, nil, fmt.Errorf("sign the delivery: %w", err)
		}
		headers = append(headers, standard...)
	}
	return headers, d.Body, nil
}

// signL8 returns the L8 headers. It replaces the body of d if the receiver has an encryption key.
func (s *Signer) signL8(d *Delivery, t *trust, timestamp string) (headers []job.Header, err error) {
	id := uuid.NewV4().String() // new for each attempt, so that a receiver can tell a retry from a replay
	if t.encryptionKey != nil {
		if d.File != nil {
			d.File = nil
			if d.Body, err = d.Load(); err != nil {
				return nil, err
			}
		}
		if headers, d.Body, err = encrypt(d.Body, t.encryptionKey, l8crypto.AdditionalData(id, timestamp)); err != nil {
			return nil, err
		}
	}
	sum := sha256.New()
	if err := d.hash(sum); err != nil {
		return nil, err
	}
	return append(headers, l8Headers(s.cfg.Identity.Key, id, timestamp, sum.Sum(nil))...), nil
}

// l8Headers signs a body with the given SHA-256 hash.
func l8Headers(key ed25519.PrivateKey, id, timestamp string, sum []byte) []job.Header {
	return []job.Header{
		{Name: l8crypto.HeaderDeliveryID, Value: id},
		{Name: l8crypto.HeaderTimestamp, Value: timestamp},
		{Name: l8crypto.HeaderKeyID, Value: l8crypto.KeyID(publicKey(key))},
		{Name: l8crypto.HeaderSignature, Value: l8crypto.Encode(ed25519.Sign(key, l8crypto.MessageOfHash(id, timestamp, sum)))},
	}
}

func publicKey(key ed25519.PrivateKey) ed25519.PublicKey {
	return ed25519.PublicKey(key[ed25519.SeedSize:])
}

// encrypt encrypts a JSON body with a new ephemeral key and returns the headers that the receiver needs to decrypt it.
func encrypt(body []byte, to *ecdh.PublicKey, additionalData []byte) ([]job.Header, []byte, error) {
	ephemeral, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	shared, err := ephemeral.ECDH(to)
	if err != nil {
		return nil, nil, err
	}
	aead, err := l8crypto.NewCipher(shared, ephemeral.PublicKey(), to)
	if err != nil {
		return nil, nil, err
	}
	nonce := randomBytes(l8crypto.NonceSize)
	return []job.Header{
		{Name: "Content-Type", Value: l8crypto.EncryptedContentType},
		{Name: l8crypto.HeaderContentType, Value: "application/json"},
		{Name: l8crypto.HeaderEncryption, Value: l8crypto.Encryption},
		{Name: l8crypto.HeaderEphemeralKey, Value: l8crypto.Encode(ephemeral.PublicKey().Bytes())},
		{Name: l8crypto.HeaderNonce, Value: l8crypto.Encode(nonce)},
	}, aead.Seal(nil, nonce, body, additionalData), nil
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// warn logs a problem with a receiver. Clients choose the receivers, so the rate of these lines is limited.
func (s *Signer) warn(message, origin string, err error) {
	if suppressed, ok := s.warnings.Allow(time.Second); ok {
		s.cfg.Logger.Warn(message, "receiver", origin, "error", err, "suppressed", suppressed) //nolint:sloglint // callers pass literals
	}
}
