package redirect

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
)

// writeTimeout is how long a client may take to read one part of a response.
const writeTimeout = 30 * time.Second

// Response is another region's response to a client's request.
type Response struct {
	exchange   *exchange
	region     string
	fromTarget bool // it is the target's response and not the node's own
}

// Relay writes the response to w as it arrives, closes it, and returns its status. A job's event stream starts with the
// event "rerouted". If the response breaks or its node is lost, Relay aborts the client's connection, so that a part never
// looks like the whole.
func (r *Response) Relay(w http.ResponseWriter) int {
	resp := r.exchange
	defer resp.close()
	h := w.Header()
	httpcopy.Header(h, resp.Header, func(name string) bool { // these describe the remote node
		return name == cluster.OwnerHeader || name == "X-Aqueduct-Node-State" || name == "X-Aquifer-Node-State"
	})
	h.Set(ServedByHeader, r.region)
	if !r.fromTarget && strings.HasPrefix(h.Get("Content-Type"), "text/event-stream") {
		event := strings.NewReader(fmt.Sprintf("event: rerouted\ndata: {\"region\":%q}\n\n", r.region))
		resp.ContentLength, resp.Body = -1, struct {
			io.Reader
			io.Closer
		}{io.MultiReader(event, resp.Body), resp.Body}
	}
	_ = httpcopy.NewWriter(w, writeTimeout).Copy(resp.Response) // an error has aborted the connection
	return resp.StatusCode
}
