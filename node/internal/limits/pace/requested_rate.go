package pace

// RequestedRate returns the rate limit that the response asks for, in a header or through a load report. The rate is at least
// MinRPS. ok is false if the response asks for no limit.
func (s *Signal) RequestedRate() (rps float64, ok bool) { return s.rate() }
