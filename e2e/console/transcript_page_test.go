package console_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// appendToChat writes the messages with the numbers from first to last.
func (n *testNode) appendToChat(chat client.SessionName, first, last int) {
	n.t.Helper()
	for i := first; i <= last; i++ {
		_, err := n.client.Append(n.t.Context(), chat, fmt.Sprint("m", i), fmt.Appendf(nil, `"text %d"`, i))
		check(n.t, err)
	}
}

// turnTranscriptPage follows a link of the footer, and waits for the page with the numbers from first to last.
func (p page) turnTranscriptPage(label string, first, last int) {
	p.t.Helper()
	evaluate[bool](p, fmt.Sprintf(`![...document.querySelectorAll("footer a")].find((a) => a.innerText === %q).click()`, label))
	p.waitFor(fmt.Sprintf(`["first", "last"].map((end) =>
		document.querySelector("tbody tr:" + end + "-child code")?.innerText).join() === "%d,%d"`, first, last))
}

func TestTranscriptAcrossARestartIsPagedDownloadedAndDeleted(t *testing.T) {
	t.Parallel()
	chat := client.SessionName{ID: "chat-42", UserID: "ada"}
	n := startNode(t)
	n.appendToChat(chat, 1, 120)
	n.stop()
	listener, err := net.Listen("tcp", strings.TrimPrefix(n.url, "http://"))
	check(t, err)
	n = startNodeAt(t, listener, n.settings...)
	n.appendToChat(chat, 121, 230)

	p := openConsole(n, "#/websockets")
	p.press(".heading button")
	p.keys("chat-42\tada\r")
	p.see("100 of 230 messages", "from a server", "User ada")
	p.turnTranscriptPage("Newest", 131, 230)
	p.turnTranscriptPage("Older", 31, 130)
	p.turnTranscriptPage("Older", 1, 100)
	p.turnTranscriptPage("Newer", 101, 200)

	evaluate[bool](p, `!(URL.createObjectURL = (blob) => (window.saved = blob, "javascript:"))`)
	p.press("[data-key=Download]")
	p.waitFor(`(await window.saved?.text())?.match(/"text \d+"/g).length === 230`)
	// An export that fails midway still has the status 200.
	evaluate[bool](p, `!(window.saved = null, window.realFetch = fetch, window.fetch = async (url, init) =>
		url.pathname.endsWith("/transcript") ? new Response('{"kind":"start"}\n{"kind":"error","error":"disk"}\n') : realFetch(url, init))`)
	p.press("[data-key=Download]")
	p.see("Download failed: disk")
	p.waitFor(`(window.fetch = realFetch) && !window.saved`)

	n.appendToChat(chat, 231, 231)
	p.press("[data-key=Delete]")
	p.waitFor(`/Messages\s+231/.test(document.querySelector("dialog")?.innerText)`)
	p.inspect("delete-transcript", evaluate[string](p, "location.hash"))
	p.confirm("Deleted the transcript", "User ada", "No job, call or session.")
	n.expect("GET", "/websocket/sessions", `"sessions":[]`)
}
