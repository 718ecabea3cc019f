package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// centrifugo is a publish/subscribe server, and its upstream is a Valkey. It does not call a backend, so a session is two channels:
// the client publishes to commands-N and subscribes to events-N, and the backend does the reverse on a connection of its own.
var centrifugo = thirdParty{program: wsCentrifugo, readyPath: "/health", configure: func(port, valkey string) settings {
	return settings{args: []string{"--config=" + configFile}, config: fmt.Sprintf(centrifugoConfig, port, valkey)}
}}

// centrifugoConfig takes the port and Valkey's address. Its history keeps as much as a transcript does. Like the node, it checks no
// tokens. The buffer pool saves it allocations.
const centrifugoConfig = `http_server: {address: 127.0.0.1, port: %s}
engine: {type: redis, redis: {address: "%s"}}
client: {insecure: true}
http_api: {insecure: true}
channel:
  without_namespace: {history_size: 10000, history_ttl: 24h, force_recovery: true}
websocket: {use_write_buffer_pool: true}
log: {level: error}
health: {enabled: true}
debug: {enabled: true}
usage_stats: {disabled: true}
`

// centrifugoProtocol speaks Centrifugo's client protocol in JSON.
type centrifugoProtocol struct {
	server, backend string // host:port
}

func (p centrifugoProtocol) dial(ctx context.Context, session int, epoch string) (*websocket.Conn, error) {
	if epoch == "" {
		resp, err := harness.Get(ctx, fmt.Sprintf("http://%s/subscribe?server=%s&session=%d", p.backend, p.server, session))
		if err != nil {
			return nil, err
		}
		if !resp.OK() {
			return nil, fmt.Errorf("the backend did not subscribe: %s", resp.Body)
		}
	}
	return p.subscribe(ctx, "events-"+strconv.Itoa(session), epoch)
}

// subscribe connects and subscribes in one frame, as Centrifugo's SDKs do. With an epoch, it recovers the channel's whole history.
func (p centrifugoProtocol) subscribe(ctx context.Context, channel, epoch string) (*websocket.Conn, error) {
	conn, _, err := websocket.Dial(ctx, "ws://"+p.server+"/connection/websocket", nil) //nolint:bodyclose // Dial closes it
	if err != nil {
		return nil, err
	}
	const commands = `{"id":1,"connect":{}}` + "\n" + `{"id":2,"subscribe":{"channel":%q,"recover":%t,"epoch":%q}}`
	err = conn.Write(ctx, websocket.MessageText, fmt.Appendf(nil, commands, channel, epoch != "", epoch))
	return conn, err
}

func (centrifugoProtocol) encode(session int, command []byte) []byte {
	return appendPublish(nil, "commands-"+strconv.Itoa(session), command)
}

// appendPublish reuses one request ID, because no client matches the replies.
func appendPublish(dst []byte, channel string, data []byte) []byte {
	return fmt.Appendf(dst, `{"id":3,"publish":{"channel":"%s","data":%s}}`, channel, data)
}

// decode returns the publications of a frame, live or recovered. Each is followed by the text up to the next. It responds to pings.
func (centrifugoProtocol) decode(conn *websocket.Conn, frame []byte) ([][]byte, error) {
	for line := range bytes.SplitSeq(frame, []byte("\n")) {
		if bytes.Contains(line, []byte(`"error":{`)) || bytes.Contains(line, []byte(`"unsubscribe":{`)) {
			return nil, fmt.Errorf("the peer sent %s", line)
		}
		if string(line) != "{}" {
			continue
		}
		if err := conn.Write(context.Background(), websocket.MessageText, line); err != nil {
			return nil, err
		}
	}
	return bytes.Split(frame, []byte(`"data":`))[1:], nil
}

// subscribeBackend connects the backend to one session's commands. It responds once Centrifugo has confirmed the subscription.
func subscribeBackend(w http.ResponseWriter, r *http.Request) {
	p, session := centrifugoProtocol{server: r.FormValue("server")}, r.FormValue("session")
	conn, err := p.subscribe(r.Context(), "commands-"+session, "")
	var frame []byte
	for err == nil && field(frame, "epoch") == nil {
		if _, frame, err = conn.Read(r.Context()); err == nil {
			_, err = p.decode(conn, frame)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	go p.echo(conn, "events-"+session)
}

// echo publishes the responses to each command until the connection fails. The client then reports that they are missing.
func (p centrifugoProtocol) echo(conn *websocket.Conn, channel string) {
	defer conn.CloseNow() //nolint:errcheck // the session is over
	var out []byte
	backend := echoBackend{send: func(message []byte) error {
		out = appendPublish(out[:0], channel, message)
		return conn.Write(context.Background(), websocket.MessageText, out)
	}}
	for {
		_, frame, err := conn.Read(context.Background())
		if err != nil {
			return
		}
		commands, err := p.decode(conn, frame)
		for i := 0; i < len(commands) && err == nil; i++ {
			err = backend.respond(commands[i])
		}
		if err != nil {
			return
		}
	}
}
