package l8

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
)

// maxChallengeBytes limits the body of a challenge, which normally has about 300 bytes.
const maxChallengeBytes = 8 << 10

// Handler serves MetadataPath and ChallengePath, and treats every other request as a delivery. It passes a verified delivery to
// next, with the decrypted body and its content type. It responds to any other delivery itself, as Verify describes.
func (r *Receiver) Handler(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+MetadataPath, func(w http.ResponseWriter, _ *http.Request) { httpjson.Write(w, http.StatusOK, r.Metadata()) })
	mux.HandleFunc("POST "+ChallengePath, r.serveChallenge)
	mux.HandleFunc("/", func(w http.ResponseWriter, req *http.Request) { r.serveDelivery(w, req, next) })
	return mux
}

func (r *Receiver) serveChallenge(w http.ResponseWriter, req *http.Request) {
	c, err := ReadChallenge(req.Body)
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	response, err := r.Respond(c)
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	httpjson.Write(w, http.StatusOK, response)
}

// ReadChallenge decodes a request body of at most 8 KiB. The text of an error is meant for the sender.
func ReadChallenge(body io.Reader) (Challenge, error) {
	raw, err := io.ReadAll(io.LimitReader(body, maxChallengeBytes+1))
	if err != nil {
		return Challenge{}, fmt.Errorf("read the challenge: %w", err)
	}
	if len(raw) > maxChallengeBytes {
		return Challenge{}, fmt.Errorf("a challenge must not be larger than %d bytes", maxChallengeBytes)
	}
	var c Challenge
	if err := json.Unmarshal(raw, &c); err != nil {
		return Challenge{}, fmt.Errorf("invalid json: %w", err)
	}
	return c, nil
}

func (r *Receiver) serveDelivery(w http.ResponseWriter, req *http.Request, next http.Handler) {
	body, err := io.ReadAll(http.MaxBytesReader(w, req.Body, r.cfg.MaxBodyBytes))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		httpjson.Error(w, http.StatusRequestEntityTooLarge, fmt.Sprintf("the body must not be larger than %d bytes", r.cfg.MaxBodyBytes))
		return
	}
	if err != nil {
		httpjson.Error(w, http.StatusRequestTimeout, "the body is incomplete") // a sender retries a 408
		return
	}
	payload, err := r.Verify(req.Context(), req.Header, body)
	if errors.Is(err, ErrRejected) {
		httpjson.Error(w, http.StatusUnauthorized, err.Error())
		return
	}
	if err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, "the sender's key is not available") // err may contain internal addresses
		return
	}
	req = req.Clone(req.Context())
	req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(payload)), int64(len(payload))
	if r.cfg.EncryptionKey != nil {
		req.Header.Set("Content-Type", req.Header.Get(l8crypto.HeaderContentType))
		req.Header.Del("Content-Length")
	}
	next.ServeHTTP(w, req)
}
