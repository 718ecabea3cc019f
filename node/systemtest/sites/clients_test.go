package sites

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const (
	calmTime     = 10 * time.Second // before the surge
	surgeTime    = 56 * time.Second
	settlingTime = 8 * time.Second // the start of the surge, which is not measured
	cdnAddress   = "10.1.0.1"
)

// traffic plays the clients of a site. All but scripts and polls follow a timetable, so every contender gets the same tasks.
type traffic struct {
	*site
	network      *nodetest.Network
	cdnMachine   *nodetest.Machine
	urls         []string // each request goes to a random one
	disguise     *disguise
	placeholders *regexp.Regexp

	ctx       context.Context // ends the requests that the CDN keeps open
	began     time.Time
	from, to  time.Time // the measured period
	restartAt time.Time // zero if the service is not restarted
	addresses atomic.Int64
	running   sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	useful  usage      // the work whose results reached a client in the measured period
	tallies map[*group]*tally
}

// play returns when the last task has ended.
func (t *traffic) play(ctx context.Context, r random) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.ctx, t.began = ctx, time.Now()
	t.from, t.to = time.Now().Add(calmTime+settlingTime), time.Now().Add(calmTime+surgeTime)
	t.tallies = make(map[*group]*tally)
	for _, g := range t.groups {
		t.tallies[g] = &tally{}
	}
	for _, g := range t.groups {
		own := r.fork()
		t.running.Go(func() { t.playGroup(g, own) })
	}
	t.running.Wait()
}

func (t *traffic) playGroup(g *group, r random) {
	if g.surge {
		time.Sleep(calmTime)
	}
	shared := make([]int64, max(g.addresses, 1))
	for i := range shared {
		shared[i] = t.addresses.Add(1)
	}
	turn := 0
	nextUser := func() *user {
		if g.is(crawlers) && t.crawlerAddresses > 0 {
			turn++
			return t.newUser(g, shared[turn%len(shared)])
		}
		if g.addresses == 0 && !g.is(office) {
			return t.newUser(g, t.addresses.Add(1))
		}
		return t.newUser(g, oneOf(r, shared...))
	}
	if g.is(regulars, office, scripts, polls) {
		for range g.members() {
			u, own := nextUser(), r.fork()
			t.running.Go(func() {
				time.Sleep(seconds(max(g.pause, 0.1) * own.Float64()))
				t.visit(u, own, math.MaxInt)
			})
		}
		return
	}
	for time.Now().Before(t.to) {
		u, own := nextUser(), r.fork()
		t.running.Go(func() { t.visit(u, own, g.visits) })
		time.Sleep(seconds(r.ExpFloat64() * float64(g.visits) / g.size))
	}
}

type user struct {
	*group
	transport    *http.Transport
	forwardedFor string
	session      string // of MCP
	cookie       atomic.Pointer[string]
}

// newUser returns a user at the address with the given number.
func (t *traffic) newUser(g *group, address int64) *user {
	u := &user{group: g, session: fmt.Sprintf("%016x", rand.Uint64())}
	if g.is(sdks) { // the calls from an address are those of one program
		u.session = fmt.Sprintf("%016x", address)
	}
	machine := t.cdnMachine
	if t.cdn {
		u.forwardedFor = fmt.Sprintf("198.18.%d.%d", byte(address>>8), byte(address))
	} else {
		machine = t.network.Machine(fmt.Sprint("client-", address))
	}
	u.transport = &http.Transport{DialContext: machine.Process().Dial, MaxIdleConnsPerHost: 64, IdleConnTimeout: 5 * time.Second}
	return u
}

// visit starts a number of tasks, with a pause after each. Only scripts and polls wait for a task to end.
func (t *traffic) visit(u *user, r random, tasks int) {
	for ; tasks > 0 && time.Now().Before(t.to); tasks-- {
		own := r.fork()
		if !u.is(scripts, polls) {
			t.running.Go(func() { t.runTask(u, own) })
		} else if began := time.Now(); !t.runTask(u, own) {
			time.Sleep(u.backoff(time.Since(began)))
		}
		time.Sleep(seconds(u.pause * (0.5 + r.Float64())))
	}
}

// backoff returns how long a script or a poll waits after a failure.
func (g *group) backoff(took time.Duration) time.Duration {
	if g.impatient && took >= seconds(g.patience) {
		return 0
	}
	return 2 * time.Second
}

// drawTask returns a task's first request. It depends only on r and the time, so the same tasks get a 502 with every contender.
func (t *traffic) drawTask(g *group, r random) call {
	template := t.drawTemplate(g, r)
	c := template.drawCall(r, t.placeholders)
	if template == t.templates[changingTemplate] && time.Since(t.began) < t.slowdownAfter {
		c.cost /= t.slowdown
	}
	if g.is(viewers) {
		c.playback = drawPlayback(r)
	}
	if t.failureRate > 0 && r.chance(t.failureRate) {
		c.failure = r.Uint64()
	}
	return c
}

func (t *traffic) drawTemplate(g *group, r random) *template {
	if g.is(viewers) {
		return &template{"GET " + filmPath + "NAME.mp4", t.asset.resource, t.asset.cost, t.asset.spread}
	}
	chosen := &template{"GET /events?since=NUMBER", noResource, pollTime, 0.4} // polls have an empty mix
	left := r.Float64()
	for i, share := range g.mix {
		if share > 0 && left >= 0 {
			chosen = t.templates[i]
			left -= share
		}
	}
	return chosen
}

// runTask reports whether the task has succeeded.
func (t *traffic) runTask(u *user, r random) bool {
	c := t.drawTask(u.group, r)
	began, patience := time.Now(), seconds(u.patience)
	ok := t.send(u, c, began.Add(patience+c.playback.duration()))
	for try := 1; !ok && u.is(sdks) && try < sdkTries; try++ {
		time.Sleep(seconds(float64(try) * (0.25 + r.Float64()/2)))
		ok = t.send(u, c, time.Now().Add(patience))
	}
	if ok && u.isPeople() {
		ok = t.loadAssets(u, r, began.Add(patience))
	}
	took, idle := time.Since(began)-c.playback.duration(), seconds(c.cost)
	if !ok {
		took = max(took, patience)
	} else if u.is(polls) { // only their delay counts
		took, idle = took-idle, 0
	}
	if t.isMeasured(began, seconds(c.cost)+c.playback.duration()) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.tallies[u.group].add(ok, took, idle)
	}
	return ok
}

// isMeasured omits the tasks that a restart would fail even on an idle service. They would hide a slow recovery in the p90.
func (t *traffic) isMeasured(began time.Time, length time.Duration) bool {
	meetsRestart := began.Before(t.restartAt.Add(restartTime)) && began.Add(length).After(t.restartAt)
	return !meetsRestart && began.After(t.from) && began.Before(t.to.Add(-personPatience))
}

func (t *traffic) loadAssets(u *user, r random, deadline time.Time) bool {
	results := make(chan bool)
	for range t.assetsPerPage {
		c := t.asset.drawCall(r, t.placeholders)
		go func() { results <- t.send(u, c, deadline) }()
	}
	ok := true
	for range t.assetsPerPage {
		ok = <-results && ok
	}
	return ok
}

// send reports whether a whole 200 has arrived by the deadline.
func (t *traffic) send(u *user, c call, deadline time.Time) bool {
	ctx, hangUp := context.WithCancel(t.ctx)
	if !t.cdn {
		defer hangUp()
	}
	result := make(chan bool, 1)
	go func() {
		defer hangUp()
		result <- t.roundTrip(ctx, u, c)
	}()
	select {
	case ok := <-result:
		if now := time.Now(); ok && now.After(t.from) && now.Before(t.to) {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.useful.add(t.usageOf(c.resource, c.cost), 1)
		}
		return ok
	case <-time.After(time.Until(deadline)):
		return false
	}
}

func (t *traffic) newRequest(ctx context.Context, u *user, c call) *http.Request {
	base := t.urls[rand.N(len(t.urls))]
	if t.bypassFor > 0 && time.Since(t.began) < calmTime+t.bypassFor {
		base = "http://" + serviceAddress
	}
	request, err := http.NewRequestWithContext(ctx, c.method, base+c.path, strings.NewReader(c.body))
	if err != nil {
		panic(err)
	}
	request.Header.Set(workHeader, fmt.Sprint(int(c.resource), c.cost, c.failure))
	// Direct clients would otherwise pin all workers or meet closed connections, and no contender could do worse.
	request.Close = (t.server.pinsWorkers() || t.closesSilently) && request.Host == serviceAddress
	u.identify(request.Header)
	if t.namedBot && u.is(crawlers) {
		request.Header.Set("User-Agent", "Mozilla/5.0 (compatible; ExampleBot/1.2; +https://bot.example/about)")
	}
	if c.body != "" {
		request.Header.Set("Content-Type", "application/json")
		request.Header.Set("Accept", "application/json")
	}
	if c.body != "" && t.api == mcp {
		request.Header.Set("Accept", "application/json, text/event-stream")
		request.Header.Set("Mcp-Protocol-Version", "2025-06-18")
		request.Header.Set("Mcp-Session-Id", u.session)
	}
	return request
}

func (t *traffic) roundTrip(ctx context.Context, u *user, c call) bool {
	request := t.newRequest(ctx, u, c)
	disguised := t.disguise != nil && u.is(crawlers)
	if disguised {
		t.disguise.apply(request.Header)
	}
	response, err := u.transport.RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	switch cookie := response.Header.Get("Set-Cookie"); {
	case cookie != "" && disguised:
		t.disguise.collect(cookie)
	case cookie != "" && u.cookies:
		u.cookie.Store(&cookie)
	}
	return c.playback.read(response.Body) == nil && response.StatusCode == http.StatusOK
}

func (u *user) identify(h http.Header) {
	if u.forwardedFor != "" {
		h.Set("X-Forwarded-For", u.forwardedFor)
	}
	if u.browser {
		h.Set("User-Agent", "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0")
		h.Set("Accept", "text/html,*/*")
	}
	if cookie := u.cookie.Load(); cookie != nil {
		h.Set("Cookie", *cookie)
	}
}
