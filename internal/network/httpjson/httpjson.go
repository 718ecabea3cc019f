// Package httpjson writes small JSON responses.
package httpjson

import (
	"encoding/json"
	"net/http"
)

// Write responds with v as one line of JSON.
func Write(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

// Error responds with an object whose only field is "error".
func Error(w http.ResponseWriter, status int, message string) {
	Write(w, status, map[string]string{"error": message})
}
