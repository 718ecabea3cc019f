package openapi

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

// codeBlock is a fenced block of a Markdown page.
type codeBlock struct {
	line           int
	language, text string
}

var fence = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$") //nolint:gocritic // with (?m), ^ also matches inside the text

func codeBlocks(page string) (blocks []codeBlock) {
	for _, m := range fence.FindAllStringSubmatchIndex(page, -1) {
		blocks = append(blocks, codeBlock{1 + strings.Count(page[:m[0]], "\n"), page[m[2]:m[3]], page[m[4]:m[5]]})
	}
	return blocks
}

// exchange is a curl command that calls a node, with the output that the page shows.
type exchange struct {
	method       string
	url          *url.URL
	header       http.Header
	body, output string
}

var (
	prompt       = regexp.MustCompile(`(?m)^\$ `)
	continuation = regexp.MustCompile(`(?m)^> |\\\n`)
	arithmetic   = regexp.MustCompile(`\$\(\(.*?\)\)`)
	// commandLine matches up to the first newline outside quotes.
	commandLine = regexp.MustCompile(`^(?:'[^']*'|"(?:\\.|[^"\\])*"|[^'"\n])*`)
	// curlCall captures the arguments of curl.
	curlCall  = regexp.MustCompile(`\bcurl ((?:'[^']*'|"(?:\\.|[^"\\])*"|[^'"\n|;&)#>])*)`)
	shellWord = regexp.MustCompile(`(?:'[^']*'|"(?:\\.|[^"\\])*"|[^'"\s])+`)
	quoted    = regexp.MustCompile(`'[^']*'|"(?:\\.|[^"\\])*"`)
	// nodeURL matches the addresses that the pages use for nodes, and captures the path and the query.
	nodeURL = regexp.MustCompile(`^(?:http://)?(?:localhost:(?:808[0-7]|\$port)|\$node)(/.*)?$`) // 8088 is the port of aquifer proxy
)

// exchanges returns the calls to a node in a block of the language sh or console.
func exchanges(b codeBlock) (list []exchange) {
	text := arithmetic.ReplaceAllString(continuation.ReplaceAllString(b.text, ""), "1")
	for _, step := range prompt.Split(text, -1) {
		for _, m := range curlCall.FindAllStringSubmatchIndex(step, -1) {
			e, ok := parseCurl(shellWord.FindAllString(step[m[2]:m[3]], -1))
			if !ok {
				continue
			}
			if rest := step[m[0]:]; b.language == "console" {
				e.output = rest[len(commandLine.FindString(rest)):]
			}
			list = append(list, e)
		}
	}
	return list
}

// parseCurl reports false if the command does not call a node.
func parseCurl(words []string) (e exchange, ok bool) {
	e.header = make(http.Header)
	method, previous := http.MethodGet, ""
	for _, word := range words {
		word = unquote(word)
		switch previous {
		case "-X":
			e.method = word
		case "-d":
			e.body, method = word, http.MethodPost
		case "-H":
			name, value, _ := strings.Cut(word, ":")
			e.header.Add(name, strings.TrimSpace(value))
		default:
			if m := nodeURL.FindStringSubmatch(word); m != nil {
				e.url, _ = url.Parse(cmp.Or(m[1], "/"))
			}
		}
		previous = word
	}
	e.method = cmp.Or(e.method, method)
	return e, e.url != nil
}

// unquote removes the shell's quotes from a word. Variables stay unexpanded.
func unquote(word string) string {
	return quoted.ReplaceAllStringFunc(word, func(s string) string {
		if s[0] == '"' {
			s = strings.ReplaceAll(s, `\"`, `"`)
		}
		return s[1 : len(s)-1]
	})
}
