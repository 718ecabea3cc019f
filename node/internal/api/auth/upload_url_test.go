package auth

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
)

func TestUploadURLIsSignedInAnySpelling(t *testing.T) {
	const link = "http://node.test/via/files/upload?upload_id=1"
	for _, name := range []string{uploadURLHeader, "X-Goog-Upload-URL", "x-goog-upload-url"} {
		w := uploadSigner{httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/via/files/upload", nil)}
		w.Header().Set(uploadURLHeader, link)
		w.Header().Set(httpcopy.SpellingHeader, name)
		httpcopy.Respell(w.Header(), w.request)
		w.WriteHeader(http.StatusOK)
		if got := w.Header()[name]; len(got) != 1 || !strings.HasPrefix(got[0], link+signatureParameter) {
			t.Errorf("%s is %q, want a signed URL", name, got)
		}
	}
}
