package relay

// InFlight returns the first observer of each job whose request is in flight. That ends with the target's response, as the job's
// concurrency slot does, whereas Observer.Ended follows only once the outcome is stored.
func (c *Clients) InFlight() []Observer {
	c.mu.Lock()
	defer c.mu.Unlock()
	var observers []Observer
	for _, e := range c.calls {
		if e.attempt != nil && len(e.waiters) > 0 && !e.attempt.sink.Settled() {
			observers = append(observers, e.waiters[0].observer)
		}
	}
	return observers
}
