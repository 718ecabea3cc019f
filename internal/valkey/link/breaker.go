package link

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/valkey-io/valkey-go"
)

const (
	// failureThreshold is how many sequential failures open the breaker. A failure counts only if its call began after the
	// previous failure, because one pause on either side can fail all calls in flight.
	failureThreshold = 3
	// probeInterval is the time between probes while the breaker is open.
	probeInterval = 100 * time.Millisecond
	// errorLogInterval is the minimum time between log lines for one kind of error reply. maxErrorKinds caps the kinds that are
	// tracked.
	errorLogInterval = time.Minute
	maxErrorKinds    = 16
)

// breaker is a circuit breaker. It spares callers from each waiting for a timeout while Valkey is down.
//
// mu guards the fields below it.
type breaker struct {
	log *slog.Logger

	mu       sync.Mutex
	failures int       // sequential failures since the last success
	failedAt time.Time // time of the last failure
	probeAt  time.Time // when the next probe is allowed while the breaker is open
	probing  bool      // a probe is in flight
	// loggedAt records when each kind of error reply was last logged, by error code.
	loggedAt map[string]time.Time
}

// allow returns nil if a call may proceed, and ErrDown otherwise.
func (h *breaker) allow(now time.Time) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failures < failureThreshold {
		return nil
	}
	if h.probing || now.Before(h.probeAt) {
		return ErrDown
	}
	h.probing = true
	return nil
}

// markResponsive records that Valkey replied, even if the caller has timed out. The next probe is then allowed at once.
func (h *breaker) markResponsive() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probeAt = time.Time{}
}

// record updates the breaker with the outcome of an allowed call that started at began.
func (h *breaker) record(began, now time.Time, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	refused := Refuses(err)
	if refused {
		h.logErrorReply(now, err)
	}
	if !isOutage(err) {
		if h.failures >= failureThreshold {
			h.log.Info("valkey recovered")
		}
		h.failures, h.probing = 0, false
		return
	}
	if h.failures > 0 && began.Before(h.failedAt) {
		return // the call overlapped the previous failure
	}
	h.failures++
	h.probing = false
	h.failedAt, h.probeAt = now, now.Add(probeInterval)
	if h.failures == failureThreshold && !refused {
		h.log.Warn("valkey is unavailable", "error", err)
	}
}

// logErrorReply logs an error reply, at most once per errorLogInterval for each kind. The caller must hold h.mu.
func (h *breaker) logErrorReply(now time.Time, err error) {
	kind := errorCode(err)
	if at, said := h.loggedAt[kind]; said && now.Sub(at) < errorLogInterval {
		return
	}
	if h.loggedAt == nil || len(h.loggedAt) >= maxErrorKinds {
		h.loggedAt = make(map[string]time.Time)
	}
	h.loggedAt[kind] = now
	h.log.Warn("valkey returned an error", "error", err)
}

// abandon ends a call whose caller canceled it, without recording an outcome.
func (h *breaker) abandon() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probing = false
}

// isOutage reports whether err shows that Valkey is unavailable. Other error replies, such as a wrong value type, come from a
// working server.
func isOutage(err error) bool {
	if err == nil || errors.Is(err, ErrClosed) {
		return false
	}
	if Refuses(err) {
		return slices.Contains([]string{"READONLY", "LOADING", "MASTERDOWN", "CLUSTERDOWN", "TRYAGAIN"}, errorCode(err))
	}
	return !valkey.IsValkeyNil(err)
}

// Refuses reports whether err is an error reply from Valkey, for example for a wrong password or a lack of memory.
func Refuses(err error) bool {
	answer, ok := errors.AsType[*valkey.ValkeyError](err)
	return ok && !answer.IsNil()
}

// errorCode returns the first word of an error reply, which identifies its kind. It returns "" for other errors.
func errorCode(err error) string {
	answer, ok := errors.AsType[*valkey.ValkeyError](err)
	if !ok {
		return ""
	}
	word, _, _ := strings.Cut(answer.Error(), " ")
	return word
}
