package useragent

import "testing"

func TestName(t *testing.T) {
	const browser, bot = "Mozilla/5.0 (X11; Linux) Gecko/20100101 Firefox/140.0", "Mozilla/5.0 (compatible; ExampleBot/1.0)"
	for userAgent, want := range map[string]string{
		browser: Browsers, bot: "ExampleBot", "": "no user agent", "git/2.50.0": "git", "example-agent/1.1 (+https://bot.example/)": "example-agent",
		"Mozilla/5.0 (compatible; MSIE 10.0; Windows NT 6.1)":                             Browsers,
		"Mozilla/5.0 (Linux; Android 11; CUBOT X50) Chrome/120.0 Mobile Safari/537.36":    Browsers,
		"Mozilla/5.0 (Macintosh) Safari/605.1.15 (Examplebot/0.1; +https://bot.example/)": "Examplebot",
		"Mozilla/5.0 (Linux) Safari/537.36 (compatible; Examplespider; bot@example.com)":  "Examplespider",
	} {
		if got := Name(userAgent); got != want {
			t.Errorf("%s: got %s, want %s", userAgent, got, want)
		}
	}
}

func TestBot(t *testing.T) {
	for userAgent, want := range map[string]string{
		"Mozilla/5.0 (compatible; ExampleBot/1.0)": "ExampleBot", "Mozilla/5.0 (X11) HeadlessChrome/140.0": "", "Mozilla/5.0 (X11)": "", "curl/8.0": "",
	} {
		if got := Bot(userAgent); got != want {
			t.Errorf("%s: got %q, want %q", userAgent, got, want)
		}
	}
}
