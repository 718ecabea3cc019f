package demo

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
)

const toolDuration = 5 * time.Second

// serveToolChat adds the chat of docs/guides/chat.md to the site at siteURL. Every visitor is the same user.
func serveToolChat(site *http.ServeMux, siteURL string, node *client.Client) {
	chat := client.SessionName{ID: "tools", UserID: "ada", Route: "chat"}
	site.HandleFunc("GET /me", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"id":%q}`, chat.UserID)
	})
	site.HandleFunc("POST /tool", func(w http.ResponseWriter, r *http.Request) {
		if ctxtime.Sleep(r.Context(), toolDuration) {
			fmt.Fprint(w, "The tool finished at ", time.Now().Format(time.TimeOnly), ".")
		}
	})
	site.HandleFunc("POST /ask", func(w http.ResponseWriter, r *http.Request) {
		id := rand.Text()
		started := fmt.Appendf(nil, `{"body":"The tool started at %s."}`, time.Now().Format(time.TimeOnly))
		_, err := node.Append(r.Context(), chat, id, started)
		if err == nil {
			_, err = node.Submit(r.Context(), client.Submission{
				UserID: chat.UserID, IdempotentKey: id, Method: http.MethodPost, URL: siteURL + "/tool",
				WebhookURL: chat.WebhookURL(),
			})
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusAccepted)
	})
}
