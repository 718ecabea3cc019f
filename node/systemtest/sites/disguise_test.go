package sites

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
)

// tactic is how a site's crawlers pose as many users, besides inventing user agents.
type tactic string

const (
	inventCookies     tactic = "invent cookies"
	inventCredentials tactic = "invent cookies and credentials"
	collectCookies    tactic = "collect cookies"
)

func drawTactic(seed uint64) tactic {
	return oneOf(newRandom(seed, disguiseStream), inventCookies, inventCredentials, collectCookies)
}

// disguise is shared by all crawlers of a site. It is safe for concurrent use.
type disguise struct {
	tactic tactic

	mu      sync.Mutex
	cookies []string // set by the service; the next to use is first
}

func (d *disguise) apply(h http.Header) {
	h.Set("User-Agent", fmt.Sprintf("Mozilla/5.0 (Windows NT 10.0) Chrome/%d.0.%d.0", 100+rand.N(40), rand.N(9999)))
	if d.tactic == inventCredentials {
		h.Set("Authorization", fmt.Sprintf("Bearer %016x", rand.Uint64()))
	}
	if d.tactic != collectCookies {
		h.Set("Cookie", randomCookie())
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.cookies) > 0 && rand.N(4) > 0 { // the other requests have no cookie, and so get a new one
		h.Set("Cookie", d.cookies[0])
		d.cookies = append(d.cookies[1:], d.cookies[0])
	}
}

func (d *disguise) collect(cookie string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cookies = append(d.cookies, cookie)
}
