package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// accounts serves state that only the API key that has created it may use: OpenAI's reasoning items, and Gemini's uploads and files.
// The text of a response is the number of items or files that its request has named.
type accounts struct {
	*provider
	owners sync.Map // the API key of each ID and each encrypted content
}

func (a *accounts) register(mux *http.ServeMux) {
	mux.HandleFunc("POST /v1/responses", a.limited(a.reason))
	mux.HandleFunc("POST /upload/v1/files", a.limited(a.upload))
	mux.HandleFunc("POST /v1/models/{call}", a.limited(a.generateContent))
}

// limited charges every request to the quota of its API key, also one that is then refused.
func (a *accounts) limited(serve func(w http.ResponseWriter, r *http.Request, key string)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		key := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ") + r.Header.Get("X-Goog-Api-Key")
		server := a.servers[key]
		if server == nil {
			respond(w, http.StatusUnauthorized, `{"error":{"message":"Incorrect API key provided."}}`)
			return
		}
		if rejection := server.Models[a.models[0]].Limiter.Admit(&llmsim.Call{Header: w.Header()}); rejection != nil {
			maps.Copy(w.Header(), rejection.Header)
			respond(w, http.StatusTooManyRequests, rejection.Body)
			return
		}
		serve(w, r, key)
	}
}

func (a *accounts) issue(prefix, key string) string {
	id := prefix + strings.ToLower(rand.Text())
	a.owners.Store(id, key)
	return id
}

func (a *accounts) owns(key, id string) bool {
	owner, _ := a.owners.Load(id)
	return owner == key
}

func (a *accounts) reason(w http.ResponseWriter, r *http.Request, key string) {
	var body struct {
		Store bool `json:"store"`
		Input []struct {
			Type      string `json:"type"`
			ID        string `json:"id"`
			Encrypted string `json:"encrypted_content"`
		} `json:"input"`
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	items := 0
	for _, item := range body.Input {
		switch {
		case item.Type != "reasoning":
		case item.Encrypted != "" && !a.owns(key, item.Encrypted):
			respond(w, http.StatusBadRequest, `{"error":{"message":"The encrypted content could not be verified.",`+
				`"type":"invalid_request_error","code":"invalid_encrypted_content"}}`)
			return
		case item.Encrypted == "" && !a.owns(key, item.ID):
			respond(w, http.StatusNotFound, `{"error":{"message":"Item with id '`+item.ID+`' not found.","type":"invalid_request_error"}}`)
			return
		default:
			items++
		}
	}
	encrypted := "null"
	if !body.Store {
		encrypted = `"` + a.issue("gAAAAAB", key) + `"`
	}
	ctxtime.Sleep(r.Context(), a.latency)
	respond(w, http.StatusOK, fmt.Sprintf(`{"id":%q,"object":"response","status":"completed","output":[`+
		`{"type":"reasoning","id":%q,"summary":[],"encrypted_content":%s},`+
		`{"type":"message","role":"assistant","content":[{"type":"output_text","text":"%d"}]}]}`,
		a.issue("resp_", key), a.issue("rs_", key), encrypted, items))
}

// upload serves both requests of a resumable upload.
func (a *accounts) upload(w http.ResponseWriter, r *http.Request, key string) {
	_, _ = io.Copy(io.Discard, r.Body) // a broken upload shows at the client
	switch session := r.URL.Query().Get("upload_id"); {
	case session == "":
		w.Header().Set("X-Goog-Upload-Url", "http://"+r.Host+r.URL.Path+"?upload_id="+a.issue("", key)+"&upload_protocol=resumable")
		w.Header().Set("X-Goog-Upload-Status", "active")
	case a.owns(key, session):
		name := a.issue("files/", key)
		w.Header().Set("X-Goog-Upload-Status", "final")
		respond(w, http.StatusOK, fmt.Sprintf(`{"file":{"name":%q,"uri":"http://%s/v1beta/%s","mimeType":"text/plain"}}`, name, r.Host, name))
	default:
		w.Header().Set("X-Goog-Upload-Status", "final")
		respond(w, http.StatusNotFound, `{"error":{"code":404,"message":"Requested entity was not found.","status":"NOT_FOUND"}}`)
	}
}

var fileName = regexp.MustCompile(`files/\w+`)

func (a *accounts) generateContent(w http.ResponseWriter, r *http.Request, key string) {
	body, _ := io.ReadAll(r.Body) // a broken request names too few files
	names := fileName.FindAllString(string(body), -1)
	for _, name := range names {
		if !a.owns(key, name) {
			respond(w, http.StatusForbidden, `{"error":{"code":403,"status":"PERMISSION_DENIED",`+
				`"message":"You do not have permission to access the File `+name+` or it may not exist."}}`)
			return
		}
	}
	ctxtime.Sleep(r.Context(), a.latency)
	respond(w, http.StatusOK, fmt.Sprintf(`{"candidates":[{"content":{"parts":[{"text":"%d"}]},"finishReason":"STOP"}]}`, len(names)))
}
