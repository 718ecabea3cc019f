package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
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
	Duration time.Duration `help:"How long each is loaded in a round." default:"5s"`
	Rounds   int           `help:"Rounds; in each one every store is loaded once." default:"5"`
}

// Validate checks the flags.
func (c *appendsCmd) Validate() error {
	if c.C < 1 || c.Rounds < 1 || c.Duration <= 0 {
		return errors.New("--c, --rounds and --duration must be positive")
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
		inboxes[i] = &inbox{name: "bench-" + strconv.Itoa(i), isPeer: isPeer, server: conn{addr: addr}}
	}
	defer func() {
		for _, b := range inboxes {
			b.close()
		}
	}()
	for _, b := range inboxes {
		if err := b.open(ctx); err != nil {
			return 0, err
		}
	}
	var mu sync.Mutex // guards arrivals
	group, ctx := errgroup.WithContext(ctx)
	start, before := time.Now(), arrivals.TotalCount()
	for _, b := range inboxes {
		group.Go(func() error {
			for n := 1; time.Since(start) < c.Duration; n++ {
				took, err := b.append(ctx, n)
				if err != nil {
					return fmt.Errorf("%s: %w", b.name, err)
				}
				mu.Lock()
				record(arrivals, int64(took))
				mu.Unlock()
			}
			return nil
		})
	}
	err := group.Wait()
	return float64(arrivals.TotalCount()-before) / time.Since(start).Seconds(), err
}

// inbox is one session's server and its client.
type inbox struct {
	name   string
	isPeer bool
	server conn
	client *websocket.Conn
}

// open returns once the client is subscribed.
func (b *inbox) open(ctx context.Context) (err error) {
	if b.isPeer {
		b.client, err = centrifugoProtocol{server: b.server.addr}.subscribe(ctx, b.name, "")
	} else {
		url := "ws://" + b.server.addr + "/websocket?backend=none&session_id=" + b.name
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

func (b *inbox) close() { b.server.close() }

// append sends message n with an idempotency key, and waits for the response and for the message to arrive.
func (b *inbox) append(ctx context.Context, n int) (time.Duration, error) {
	path, body := "/websocket/messages?session_id="+b.name, `{"message_id":"%[2]d","payload":{"n":"%[2]d","p":%[3]s}}`
	if b.isPeer {
		path = "/api/publish"
		body = `{"channel":%[1]q,"idempotency_key":"%[2]d","data":{"n":"%[2]d","p":%[3]s}}`
	}
	body = fmt.Sprintf(body, b.name, n, wsPayload)
	const request = "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	start := time.Now()
	got, err := b.server.exchange(ctx, fmt.Appendf(nil, request, path, b.server.addr, len(body), body))
	if err != nil {
		return 0, err
	}
	if !bytes.HasPrefix(got.start, []byte("HTTP/1.1 20")) || bytes.Contains(got.body, []byte(`"error"`)) {
		return 0, fmt.Errorf("the response is %s: %s", got.start, got.body)
	}
	arrived, err := b.next("n")
	if err == nil && arrived != strconv.Itoa(n) {
		err = fmt.Errorf("a message was lost, repeated or reordered: got %s, want %d", arrived, n)
	}
	return time.Since(start), err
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
