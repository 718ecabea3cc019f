// Package useragent tells programs from browsers by their User-Agent.
package useragent

import (
	"cmp"
	"strings"
)

// Browsers is the name of all browsers, and of the bots that pose as one.
const Browsers = "browsers"

// Name returns the name that a program gives itself in its User-Agent, such as "curl" or "ExampleBot".
func Name(userAgent string) string {
	rest, posesAsBrowser := strings.CutPrefix(userAgent, "Mozilla/")
	if !posesAsBrowser {
		return cmp.Or(firstWord(userAgent), "no user agent")
	}
	if _, after, found := strings.Cut(rest, "compatible; "); found && !strings.HasPrefix(after, "MSIE") {
		return cmp.Or(firstWord(after), Browsers)
	}
	for _, suffix := range [...]string{"bot/", "Bot/", "pider/", "rawler/", "HeadlessChrome/"} {
		if before, _, ok := strings.Cut(rest, suffix); ok {
			return firstWord(rest[strings.LastIndexAny(before, " (;")+1:])
		}
	}
	return Browsers
}

// Bot returns the name of a crawler that adds it to a browser's User-Agent, and otherwise "". Unrelated programs run a headless browser.
func Bot(userAgent string) string {
	if name := Name(userAgent); strings.HasPrefix(userAgent, "Mozilla/") && name != Browsers && name != "HeadlessChrome" {
		return name
	}
	return ""
}

func firstWord(text string) string {
	if end := strings.IndexAny(text, "/ ;()"); end >= 0 {
		return text[:end]
	}
	return text
}
