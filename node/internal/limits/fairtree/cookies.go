package fairtree

import (
	"encoding/binary"
	"hash/maphash"
	"strings"
)

// maxCookies bounds the cookies of one request or response that count.
const maxCookies = 32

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

func hashCookie(nameAndValue string) uint64 {
	return maphash.String(cookieSeed, strings.TrimSpace(nameAndValue))
}

// SetCookies records the Set-Cookie headers of a response.
func (t *Tree[T]) SetCookies(headers []string) {
	for _, header := range headers[:min(len(headers), maxCookies)] {
		cookie, _, _ := strings.Cut(header, ";")
		t.cookies.put(hashCookie(cookie), struct{}{})
	}
}

// person combines the cookies that the backend has set. It returns 0 if there are none.
func (t *Tree[T]) person(c Cookies) (sum uint64) {
	for ; len(c) > 0; c = c[8:] {
		hash := binary.LittleEndian.Uint64([]byte(c[:8]))
		if _, set := t.cookies.get(hash); set {
			sum += hash
		}
	}
	return sum
}
