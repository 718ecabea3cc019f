package fairtree

import (
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"strings"
)

// maxCookies bounds the cookies of one request or response that count.
const maxCookies = 32

// nameBits is the part of a cookie's hash that depends only on its name.
const nameBits = 0xffff << 48

// cookieSeed keys the hashes, so that they reveal nothing and nobody can choose them.
var cookieSeed = maphash.MakeSeed()

// Cookies holds the hashes of a request's cookies.
type Cookies string

// Add returns c with the cookies of one Cookie header.
func (c Cookies) Add(header string) Cookies {
	var buf [8 * maxCookies]byte
	hashes := append(buf[:0], c...)
	for cookie := range strings.SplitSeq(header, ";") {
		if len(hashes) < len(buf) {
			hashes = binary.LittleEndian.AppendUint64(hashes, hashCookie(cookie))
		}
	}
	return Cookies(hashes)
}

func (c Cookies) first() uint64 { return binary.LittleEndian.Uint64([]byte(c[:8])) }

func hashCookie(cookie string) uint64 {
	cookie = strings.TrimSpace(cookie)
	name, _, _ := strings.Cut(cookie, "=")
	return maphash.String(cookieSeed, name)&nameBits | maphash.String(cookieSeed, cookie)&^nameBits
}

// SetCookies records the Set-Cookie headers of a response. sent is the cookies of its request. A new value stands for the same person as
// the one that it replaces, because Rails and others renew a session's cookie with every response.
func (t *Tree[T]) SetCookies(sent Cookies, headers []string) {
	person, _ := t.person(sent)
	for _, header := range headers[:min(len(headers), maxCookies)] {
		cookie, _, _ := strings.Cut(header, ";")
		hash := hashCookie(cookie)
		known, set := t.cookies.get(hash)
		for c := sent; !set && len(c) > 0; c = c[8:] {
			if c.first()&nameBits == hash&nameBits {
				known, set = t.cookies.get(c.first())
			}
		}
		t.cookies.put(hash, cmp.Or(known, setCookie{original: hash, added: person != 0}))
	}
}

// setCookie is a cookie that the backend has set.
type setCookie struct {
	original uint64 // the hash of its first value
	added    bool   // its client had other cookies already, as with a flash message
}

// person combines the cookies that the backend has set: all, and those that the client has had from the start. Each is 0 if there are none.
func (t *Tree[T]) person(c Cookies) (all, lasting uint64) {
	for ; len(c) > 0; c = c[8:] {
		cookie, _ := t.cookies.get(c.first())
		if all += cookie.original; !cookie.added {
			lasting += cookie.original
		}
	}
	return all, lasting
}
