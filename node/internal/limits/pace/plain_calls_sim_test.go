package pace

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// plainStep is one request of a simulated client.
type plainStep struct {
	work    float64 // seconds
	subject uint32
}

// plainUser has clients that each repeat the steps, with a pause after each response.
type plainUser struct {
	clients int
	steps   []plainStep
	pause   float64
	sigma   float64 // of the log-normal factor by which each duration varies
	from    float64 // when the clients start

	id        int
	flow      Flow[*plainUser]
	queue     []*plainRequest
	held      float64   // the time for which its requests have held slots
	latencies []float64 // of the last step
}

func (u *plainUser) percentile(p float64) float64 {
	if len(u.latencies) == 0 {
		return math.Inf(1)
	}
	return slices.Sorted(slices.Values(u.latencies))[int(p*float64(len(u.latencies)-1))]
}

type plainRequest struct {
	user          *plainUser
	step          int
	arrival, left float64
	slot          Slot[*plainUser]
}

func (r *plainRequest) spec() plainStep { return r.user.steps[r.step] }

// service simulates a Target in front of a server, in virtual time.
type service struct {
	target  *Target[*plainUser]
	workers int
	models  bool // the calls are not plain
	users   []*plainUser
	random  *rand.Rand

	now             float64
	pausing, served []*plainRequest
}

func newService(s Settings, workers int, seed uint64, users ...*plainUser) *service {
	s.Metering.LearnLimits = true
	v := &service{target: NewTarget[*plainUser](s), workers: workers, users: users, random: rand.New(rand.NewPCG(seed, 0))}
	for i, u := range users {
		u.id, u.flow.Lane = i, u
		for range u.clients {
			v.pausing = append(v.pausing, &plainRequest{user: u, arrival: u.from})
		}
	}
	return v
}

func (v *service) time() time.Time { return time.Unix(1, 0).Add(time.Duration(v.now * 1e9)) }

// run resets the results, and simulates the given number of seconds.
func (v *service) run(seconds float64) {
	for _, u := range v.users {
		u.held, u.latencies = 0, nil
	}
	for end := v.now + seconds; v.now < end; {
		next := min(v.arrive(), v.dispatch(), end-v.now)
		v.eachServed(func(r *plainRequest, speed float64) { next = min(next, r.left/speed) })
		next += 1e-6
		v.eachServed(func(r *plainRequest, speed float64) {
			r.left -= next * speed
			r.user.held += next
		})
		v.now += next
		v.served = slices.DeleteFunc(v.served, v.finish)
	}
}

// arrive queues the requests that are due, and returns the time until the next one.
func (v *service) arrive() float64 {
	next := math.Inf(1)
	v.pausing = slices.DeleteFunc(v.pausing, func(r *plainRequest) bool {
		if r.arrival > v.now {
			next = min(next, r.arrival-v.now)
			return false
		}
		r.user.queue = append(r.user.queue, r)
		v.target.Add(&r.user.flow)
		return true
	})
	return next
}

// dispatch starts what may start, and returns when to try again.
func (v *service) dispatch() float64 {
	for {
		f, wait := v.target.Next(v.time())
		if f == nil && wait.For == 0 {
			return math.Inf(1)
		} else if f == nil {
			return wait.For.Seconds()
		}
		u, r := f.Lane, f.Lane.queue[0]
		price := &Price{User: strconv.Itoa(u.id), ClientWaits: true, Plain: !v.models, Subject: r.spec().subject + 1}
		slot, costWait, ok := v.target.StartMetered(price, len(u.queue) > 1, v.time())
		if costWait > 0 {
			return costWait.Seconds()
		}
		if ok {
			v.target.DepartCost(slot, v.time())
			r.slot, r.left = slot, r.spec().work*math.Exp(u.sigma*v.random.NormFloat64()-u.sigma*u.sigma/2)
			u.queue, v.served = u.queue[1:], append(v.served, r)
		}
	}
}

// eachServed visits the requests at the server, with the speed at which each progresses.
func (v *service) eachServed(visit func(r *plainRequest, speed float64)) {
	for position, r := range v.served {
		if position < v.workers {
			visit(r, 1)
		} else {
			visit(r, 0)
		}
	}
}

func (v *service) finish(r *plainRequest) bool {
	if r.left > 0 {
		return false
	}
	u := r.user
	sig := Signal{Status: 200, Served: Served{Complete: true}, Tenant: uint64(u.id)}
	v.target.Settle(r.slot, sig, v.time())
	v.target.Done(r.slot, sig, v.time())
	if r.step == len(u.steps)-1 {
		u.latencies = append(u.latencies, v.now-r.arrival)
	}
	v.pausing = append(v.pausing, &plainRequest{user: u, step: (r.step + 1) % len(u.steps), arrival: v.now + u.pause + 0.001})
	return true
}
