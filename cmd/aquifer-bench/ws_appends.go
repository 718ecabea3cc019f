package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/coder/websocket"
	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// appendsCmd measures a server's appends beside Centrifugo's publications with history.
type appendsCmd struct {
	nodeOptions
	Stores   []string      `help:"What to measure, the baseline first." enum:"centrifugo,pebble,valkey" default:"centrifugo,valkey,pebble"`
	Sync     bool          `help:"Let Valkey sync each write to disk, as Pebble does."`
	C        int           `name:"c" help:"Sessions, each with a client and one append in flight." default:"64"`
	List     int           `help:"Sessions that share a server, which sends their messages as one list; 0 sends single appends."`
	Duration time.Duration `help:"How long each is loaded in a round." default:"5s"`
	Rounds   int           `help:"Rounds; in each one every store is loaded once." default:"5"`
}

// Validate checks the flags.
func (c *appendsCmd) Validate() error {
	if c.C < 1 || c.Rounds < 1 || c.Duration <= 0 {
		return errors.New("--c, --rounds and --duration must be positive")
	}
	if c.List < 0 || c.List > c.C {
		return fmt.Errorf("--list must be between 0 and --c, which is %d, got %d", c.C, c.List)
	}
	return nil
}

// Run measures and reports.
func (c *appendsCmd) Run(ctx context.Context, s commandline.Streams) error {
	rigs := &wsCmd{nodeOptions: c.nodeOptions, syncValkey: c.Sync}
	rates, ratios := make([][]float64, len(c.Stores)), make([][]float64, len(c.Stores))
	arrivals := make([]*hdrhistogram.Histogram, len(c.Stores))
	for round := range c.Rounds {
		for i, name := range c.Stores {
			if round == 0 {
				arrivals[i] = newLatencies().endToEnd
			}
			err := rigs.withProxy(ctx, name, func(stage *wsRig) error {
				rate, err := c.load(ctx, stage.proxy.Addr, name == wsCentrifugo, arrivals[i])
				rates[i] = append(rates[i], rate)
				return err
			})
			if err != nil {
				return err
			}
			ratios[i] = append(ratios[i], rates[i][round]/rates[0][round])
		}
	}
	results := table{head: []string{"store", "appends/s", "to " + c.Stores[0], "arrival p50 ms", "p99 ms"}}
	for i, name := range c.Stores {
		q := quantilesOf(arrivals[i])
		results.add(name, fmt.Sprintf("%.0f", median(rates[i])), spreadOf(ratios[i]).withRange(),
			fmt.Sprintf("%.2f", q.P50), fmt.Sprintf("%.2f", q.P99))
	}
	fmt.Fprintln(s.Out, thisMachine())
	return writeTables(s.Out, results)
}

// load returns the appends a second, and records the time from each one's start to its arrival at the client.
func (c *appendsCmd) load(ctx context.Context, addr string, isPeer bool, arrivals *hdrhistogram.Histogram) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Duration+wsStall)
	defer cancel()
	inboxes := make([]*inbox, c.C)
	for i := range inboxes {
		inboxes[i] = &inbox{name: "bench-" + strconv.Itoa(i), isPeer: isPeer}
	}
	for _, b := range inboxes {
		if err := b.open(ctx, addr); err != nil {
			return 0, err
		}
	}
	var mu sync.Mutex // guards arrivals
	group, ctx := errgroup.WithContext(ctx)
	start, before := time.Now(), arrivals.TotalCount()
	for own := range slices.Chunk(inboxes, max(c.List, 1)) {
		group.Go(func() error {
			server := appender{conn: conn{addr: addr}, inboxes: own, isPeer: isPeer, asList: c.List > 0}
			defer server.close()
			for n := 1; time.Since(start) < c.Duration; n++ {
				err := server.append(ctx, n, func(took time.Duration) {
					mu.Lock()
					defer mu.Unlock()
					record(arrivals, int64(took))
				})
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := group.Wait()
	return float64(arrivals.TotalCount()-before) / time.Since(start).Seconds(), err
}

// inbox is one session's client.
type inbox struct {
	name   string
	isPeer bool
	client *websocket.Conn
}

// open returns once the client is subscribed.
func (b *inbox) open(ctx context.Context, addr string) (err error) {
	if b.isPeer {
		b.client, err = centrifugoProtocol{server: addr}.subscribe(ctx, b.name, "")
	} else {
		url := "ws://" + addr + "/websocket?backend=none&session_id=" + b.name
		options := &websocket.DialOptions{Subprotocols: []string{wsSubprotocol}}
		b.client, _, err = websocket.Dial(ctx, url, options) //nolint:bodyclose // Dial closes it
	}
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = b.client.CloseNow() }) // a read under a context would start a timer
	_, err = b.next("epoch")
	return err
}

// next returns a field of the next frame that has it.
func (b *inbox) next(name string) (string, error) {
	for {
		_, frame, err := b.client.Read(context.Background())
		if err == nil && b.isPeer {
			_, err = centrifugoProtocol{}.decode(b.client, frame) // it responds to pings
		}
		if value := field(frame, name); value != nil || err != nil {
			return string(value), err
		}
	}
}

// appender is the server of some sessions. It has one session unless it sends lists.
type appender struct {
	conn
	inboxes        []*inbox
	isPeer, asList bool
}

// append sends message n of each session with an idempotency key. It waits for the response, and for each to arrive.
func (a *appender) append(ctx context.Context, n int, arrived func(took time.Duration)) error {
	path, body := a.request(n)
	const request = "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	start := time.Now()
	got, err := a.exchange(ctx, fmt.Appendf(nil, request, path, a.addr, len(body), body))
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(got.start, []byte("HTTP/1.1 20")) || bytes.Contains(got.body, []byte(`"error"`)) {
		return fmt.Errorf("the response is %s: %.500s", got.start, got.body)
	}
	for _, b := range a.inboxes {
		number, err := b.next("n")
		if err != nil {
			return fmt.Errorf("%s: %w", b.name, err)
		}
		if number != strconv.Itoa(n) {
			return fmt.Errorf("%s: a message was lost, repeated or reordered: got %s, want %d", b.name, number, n)
		}
		arrived(time.Since(start))
	}
	return nil
}

// request returns the path and the body that carry message n of each session.
func (a *appender) request(n int) (path string, body []byte) {
	const (
		fields      = `"message_id":"%[2]d","payload":{"n":"%[2]d","p":%[3]s}`
		publication = `{"channel":%[1]q,"idempotency_key":"%[2]d","data":{"n":"%[2]d","p":%[3]s}}`
	)
	var head, item, tail string
	switch {
	case a.isPeer && a.asList: // without parallel, Centrifugo waits for Valkey after each command
		path, head, item, tail = "/api/batch", `{"parallel":true,"commands":[`, `{"publish":`+publication+`}`, "]}"
	case a.isPeer:
		path, item = "/api/publish", publication
	case a.asList:
		path, head, item, tail = "/websocket/messages", `{"messages":[`, `{"session_id":%[1]q,`+fields+`}`, "]}"
	default:
		path, item = "/websocket/messages?session_id="+a.inboxes[0].name, `{`+fields+`}`
	}
	body = []byte(head)
	for i, b := range a.inboxes {
		if i > 0 {
			body = append(body, ',')
		}
		body = fmt.Appendf(body, item, b.name, n, wsPayload)
	}
	return path, append(body, tail...)
}
