package js_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/aquifer-fleet/aquifer/websocket/js"
)

func Example() {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /aquifer.mjs", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/javascript")
		fmt.Fprint(w, js.Source())
	})

	response := httptest.NewRecorder()
	mux.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/aquifer.mjs", http.NoBody))
	fmt.Println(strings.Contains(response.Body.String(), "ResumingWebSocket"))
	// Output: true
}
