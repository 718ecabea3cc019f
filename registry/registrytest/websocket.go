package registrytest

import (
	"cmp"
	"net/http"
	"net/http/httputil"
	"net/url"
)

// webSocket relays a session to the node of the parameter user_id, or else of session_id.
func (c *Canalis) webSocket(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	c.mu.Lock()
	address := c.place(cmp.Or(query.Get("user_id"), query.Get("session_id")), roleWS)
	c.mu.Unlock()
	if address == "" {
		http.Error(w, "no node has room", http.StatusServiceUnavailable)
		return
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	proxy.Transport = c.nodes
	proxy.ServeHTTP(w, r)
}
