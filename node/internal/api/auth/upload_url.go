package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// Google's resumable upload starts with a request that returns a URL. The SDK sends the file there without its API key, and so without
// the node's token. The node therefore signs that URL. The signing key is the hash of the first request's token, so the signature works
// at every node and after a restart, and is revoked with the token.

const (
	uploadURLHeader     = "X-Goog-Upload-Url"
	uploadCommandHeader = "X-Goog-Upload-Command"
	// signatureParameter is the last parameter of a signed URL. Its value is TOKEN-ID.EXPIRY.MAC.
	signatureParameter = "&aquifer_signature="
	signatureTTL       = 24 * time.Hour
)

func startsUpload(h http.Header) bool {
	return strings.Contains(strings.ToLower(strings.Join(h[uploadCommandHeader], ",")), "start")
}

// tokenID names a token without revealing its hash.
func tokenID(hash tokenHash) string { return fmt.Sprintf("%.12x", sha256.Sum256(hash[:])) }

// signatureOf signs a URL from its route's name on, because a program that embeds the node may strip a prefix.
func signatureOf(u *url.URL, hash tokenHash, expiry int64) string {
	_, path, _ := strings.Cut(u.Path, routing.Prefix)
	mac := hmac.New(sha256.New, hash[:])
	_, _ = fmt.Fprintf(mac, "%d %q %q", expiry, path, u.RawQuery)
	return fmt.Sprintf("%s.%d.%x", tokenID(hash), expiry, mac.Sum(nil))
}

// uploadSigner signs the upload URL in the response to a request that has a valid token.
type uploadSigner struct {
	http.ResponseWriter
	request *http.Request
}

// Unwrap is for http.ResponseController.
func (w uploadSigner) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter. It signs only a URL on the request's own route.
func (w uploadSigner) WriteHeader(status int) {
	header := w.Header()
	for name, links := range header {
		if len(links) == 0 || !strings.EqualFold(name, uploadURLHeader) { // a web request's response has the backend's spelling by now
			continue
		}
		u, err := url.Parse(links[0])
		if err == nil && status == http.StatusOK && u.Query().Has("upload_id") && routeName(u) == routeName(w.request.URL) {
			hash := sha256.Sum256([]byte(tokenOf(w.request.Header, true)))
			header[name] = []string{links[0] + signatureParameter + signatureOf(u, hash, time.Now().Add(signatureTTL).Unix())}
		}
	}
	w.ResponseWriter.WriteHeader(status)
}

func routeName(u *url.URL) string {
	_, path, _ := strings.Cut(u.Path, routing.Prefix)
	name, _, _ := strings.Cut(path, "/")
	return name
}

// admitSigned authorizes a URL with a signature, which it removes. The signature stands in for the token, and allows only
// the rest of its upload.
func (g *Guard) admitSigned(rt mux.Route, r *http.Request) (*http.Request, *rejection) {
	var signature string
	r = r.Clone(r.Context())
	r.URL.RawQuery, signature, _ = strings.Cut(r.URL.RawQuery, signatureParameter)
	r.RequestURI, _, _ = strings.Cut(r.RequestURI, signatureParameter)
	if admitted, e := g.admitNamed(rt, r); e == nil || e.reason == reasonForbidden {
		return admitted, e
	}
	role, valid := g.tokens().signerOf(r.URL, signature)
	if !valid || r.Method != http.MethodPost || r.Header.Get(uploadCommandHeader) == "" || startsUpload(r.Header) {
		return r, &rejection{reasonInvalid, "the upload URL has expired or is not valid for this request; start the upload again"}
	}
	maps.DeleteFunc(r.Header, func(name string, _ []string) bool { // such as X-Http-Method-Override, or the node's own
		return !strings.HasPrefix(name, "X-Goog-Upload-") && !strings.HasPrefix(name, "Content-") && name != "User-Agent"
	})
	return g.admitNamed(rt, r.WithContext(context.WithValue(caller.WithUser(r.Context(), role.User), grantKey{}, mux.API)))
}

// signerOf returns the role of the token that has signed a URL, and whether the signature is valid now.
func (t *Tokens) signerOf(u *url.URL, signature string) (_ Role, valid bool) {
	id, rest, _ := strings.Cut(signature, ".")
	seconds, _, _ := strings.Cut(rest, ".")
	expiry, _ := strconv.ParseInt(seconds, 10, 64) // a malformed one fails the comparison
	hash, known := t.byID[id]
	current := known && time.Now().Unix() < expiry
	return t.roles[hash], current && hmac.Equal([]byte(signature), []byte(signatureOf(u, hash, expiry)))
}
