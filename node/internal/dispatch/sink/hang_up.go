package sink

// SetAtBackend records whether the attempt has a request at a backend. It has none while it waits for a member of a pool, or while
// another region has the call. a may be nil.
func (a *Attempt) SetAtBackend(at bool) {
	if a != nil {
		a.atBackend.Store(at)
	}
}

// HangUp records that the attempt's client has gone, and reports whether a backend has its request.
func (a *Attempt) HangUp() (atBackend bool) {
	a.Client.HangUp()
	return a.atBackend.Load()
}

// HungUp reports whether HangUp has been called. The attempt must then try no other backend. a may be nil.
func (a *Attempt) HungUp() bool { return a != nil && a.Client.HungUp() }

// Interrupted reports whether the client has gone, and the hang-up is not being withheld from the backend. a may be nil.
func (a *Attempt) Interrupted() bool { return a.HungUp() && !a.Client.Withheld() }
