package demo

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
)

const (
	wordInterval = 120 * time.Millisecond
	cutDuration  = 3 * time.Second
)

const replayRoute = `routes:
  chat: {url: %q, listen: %q, replay: true, login_path: /me, login_field: id, session_path: /ws, session_backend: none}
`

const replayIntro = `Open http://%s/
The page streams one answer through fetch and through a WebSocket, each with and without Aquifer's script.
Cut the network or reload the page while they stream. Then run the slow tool, close the tab, and open it again.
Press Ctrl-C to stop.
`

const replayAnswer = `An aquifer is a layer of rock, gravel or sand that holds water in its pores and cracks. Rain soaks into the ground,
sinks until it meets a layer that it cannot pass, and collects there. The water keeps moving, but slowly: often less than a meter a day.
Some of what a deep well draws today fell thousands of years ago. This slowness is what makes an aquifer useful. It takes in a storm
within days and gives the water back over months, so springs and rivers keep flowing through a dry summer, long after the last rain.`

//go:embed replay.html
var replayPage string

// Replay serves a page that streams an answer with and without the replay script, until ctx ends. It keeps its files in dir.
func Replay(ctx context.Context, dir string, stdout io.Writer) (err error) {
	site := http.NewServeMux()
	site.HandleFunc("GET /chat", answerSocket)
	site.HandleFunc("POST /chat", answerFetch)
	backend, err := loopback.Serve(ctx, node.Deps{}, site)
	if err != nil {
		return err
	}
	defer backend.Close()
	n, err := startNode(ctx, dir, fmt.Sprintf(replayRoute, "http://"+backend.Addr, loopback.FreePort))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Stop()) }()
	api, err := client.New(n.URL, nil)
	if err != nil {
		return err
	}
	api.Token = "" // AQUIFER_TOKEN is for another node
	serveToolChat(site, "http://"+backend.Addr, api)
	network, err := startRelay(ctx, n.RouteAddr("chat").String())
	if err != nil {
		return err
	}
	defer network.close()

	// The button does not pass the relay, so its request survives the cut. The page does, because the script resumes only its origin.
	mux := http.NewServeMux()
	mux.HandleFunc("POST /cut", func(_ http.ResponseWriter, r *http.Request) {
		restore := network.cut()
		defer restore()
		ctxtime.Sleep(r.Context(), cutDuration)
	})
	control, err := loopback.Serve(ctx, node.Deps{}, mux)
	if err != nil {
		return err
	}
	defer control.Close()
	site.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		fmt.Fprint(w, strings.Replace(replayPage, "CONTROL_ADDRESS", control.Addr, 1))
	})
	fmt.Fprintf(stdout, replayIntro, network.listener.Addr())
	<-ctx.Done()
	return ctx.Err()
}

// answerFetch is a plain HTTP backend that responds word by word.
func answerFetch(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff") // a browser would otherwise hold back the first words
	for word := range strings.FieldsSeq(replayAnswer) {
		fmt.Fprint(w, word, " ")
		if http.NewResponseController(w).Flush() != nil || !ctxtime.Sleep(r.Context(), wordInterval) {
			return
		}
	}
}

// answerSocket is a plain WebSocket backend. It responds to the first message word by word, and then closes.
// Its last message is [DONE], because a page that replays the session later does not get the close.
func answerSocket(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has sent the error
	}
	defer conn.CloseNow() //nolint:errcheck // the connection has ended already
	if _, _, err := conn.Read(r.Context()); err != nil {
		return
	}
	ctx := conn.CloseRead(r.Context())
	for word := range strings.FieldsSeq(replayAnswer) {
		if conn.Write(ctx, websocket.MessageText, []byte(word+" ")) != nil || !ctxtime.Sleep(ctx, wordInterval) {
			return
		}
	}
	_ = conn.Write(ctx, websocket.MessageText, []byte("[DONE]")) // both fail only if the client has left
	_ = conn.Close(websocket.StatusNormalClosure, "")
}
