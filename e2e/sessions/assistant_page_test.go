package sessions_test

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/e2e/internal/browser"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// awaitTrue waits until a JavaScript expression is true.
func awaitTrue(t *testing.T, tab context.Context, condition string) {
	t.Helper()
	for start := time.Now(); evaluate(t, tab, "String(Boolean("+condition+"))") != "true"; <-time.After(50 * time.Millisecond) {
		if time.Since(start) > patience {
			t.Fatalf("never true: %s\nThe page shows:\n%s", condition, evaluate(t, tab, "document.body.innerText"))
		}
	}
}

// awaitInView waits until a paragraph that starts with text is on the screen.
func awaitInView(t *testing.T, tab context.Context, text string) {
	t.Helper()
	awaitTrue(t, tab, fmt.Sprintf(`[...document.querySelectorAll("p")].some((p) => {
		const { x, y } = p.getBoundingClientRect();
		return p.textContent.startsWith(%q) && document.elementFromPoint(x + 20, y + 12) === p;
	})`, text))
}

func TestAssistantsPageWorksOnAPhoneAndShowsItsProblems(t *testing.T) {
	withEachStore(t, func(t *testing.T, _ bool, env ...string) {
		a := &assistant{ord: newCluster(t, 1, env...), tools: startTools(t)}
		site, n := a.startRegion(t, a.ord, "ord", "AQUIFER_REGIONS=", a.tools.app), a.ord[0]
		n.awaitReady(t)
		api, err := client.New("http://"+n.addr, nil)
		check(t, err)
		tab := browser.Open(t, site)
		check(t, chromedp.Do(tab, chromedp.EmulateViewport(390, 700, chromedp.EmulateMobile)))
		// logIn replaces the login, as another tab would, and returns the new user's chat.
		logIn := func(secret string) client.SessionName {
			id := evaluate(t, tab, fmt.Sprintf(`{
				document.cookie = "prefs=hello world; path=/me";
				document.cookie = "chat_login=%s; path=/me";
				document.cookie = "chat_login=%[1]s; path=/ws";
				document.cookie = "chat_login=%[1]s; path=/ask";
				const request = new XMLHttpRequest();
				request.open("GET", "/me", false);
				request.send();
				JSON.parse(request.response).id;
			}`, secret))
			return client.SessionName{ID: "chat-42", UserID: id, Route: "chat"}
		}
		say := func(chat client.SessionName, text string) {
			_, err := api.Append(t.Context(), chat, text[:min(len(text), 20)], fmt.Appendf(nil, `{"question":%q}`, text))
			check(t, err)
		}
		submit := func(text string) {
			evaluate(t, tab, fmt.Sprintf(`{ const f = document.forms[0]; f.text.value = %q; f.requestSubmit(); } ""`, text))
		}

		chat := logIn("first")
		for i := range 60 {
			say(chat, fmt.Sprint("old ", i, strings.Repeat("x", 100)))
		}
		check(t, chromedp.Do(tab, chromedp.Reload()))
		awaitInView(t, tab, "You: old 59")
		awaitTrue(t, tab, `innerWidth === 390 && [...document.querySelectorAll("html, main")].every((e) => e.scrollWidth <= 390)`)

		submit("   ")
		submit(strings.Repeat("x", 20_000))
		awaitInView(t, tab, "A question must have 1 to 500 characters, but this one has 20000.")
		a.tools.allow(30, 100)
		evaluate(t, tab, `{
			const f = document.forms[0];
			document.querySelector("#messages p").scrollIntoView();
			f.text.value = "Why?";
			f.requestSubmit();
			f.text.value += "And";
		} ""`)
		awaitInView(t, tab, answer)
		awaitTrue(t, tab, `document.forms[0].text.value === "And" && document.querySelectorAll("#messages p").length === 52`)

		// The tab drops the messages of a deleted chat when the next one arrives.
		for _, text := range []string{"after one deletion", "after another"} {
			check(t, api.DeleteTranscript(t.Context(), client.TranscriptQuery{SessionID: chat.ID, UserID: chat.UserID, Route: chat.Route}))
			say(chat, text)
			awaitChat(t, tab, "You: "+text)
		}

		say(logIn("second"), "as another user")
		evaluate(t, tab, `dispatchEvent(new Event("focus")); ""`)
		awaitChat(t, tab, "You: as another user")

		n.Kill()
		awaitInView(t, tab, "The chat is unavailable.")
		n.start(t)
		awaitChat(t, tab, "You: as another user")
	})
}

func TestAssistantKeepsARefusedQuestionOutOfTheChat(t *testing.T) {
	if *binary == "" {
		t.Skip("needs -aquifer")
	}
	t.Parallel()
	a := &assistant{ord: newCluster(t, 1, "AQUIFER_MAX_PENDING_PER_UPSTREAM=5"), tools: startTools(t)}
	site := a.startRegion(t, a.ord, "ord", "AQUIFER_REGIONS=", a.tools.app)
	a.ord[0].awaitReady(t)
	tab := browser.Open(t, site)
	ask(t, tab)
	awaitInView(t, tab, "The question was not accepted.")
	awaitTrue(t, tab, `document.forms[0].text.value === "Why?" && !document.body.innerText.includes("You:")`)
}

func TestReplayDemoContinuesItsAnswerAfterAReload(t *testing.T) {
	if *binary == "" {
		t.Skip("needs -aquifer")
	}
	t.Parallel()
	demo := exec.Command(*binary, "demo", "--replay")
	demo.Env = []string{"TMPDIR=" + t.TempDir()}
	output, err := demo.StdoutPipe()
	check(t, err)
	check(t, demo.Start())
	t.Cleanup(func() { demo.Process.Kill(); demo.Wait() })
	var url string
	_, err = fmt.Fscanf(output, "Open %s", &url)
	check(t, err)

	tab := browser.Open(t, url)
	text := func(id string) string { return fmt.Sprintf(`document.querySelector("#%s p").textContent`, id) }
	both := func(test string) string {
		return fmt.Sprintf(`[%s, %s].every((text) => %s)`, text("resuming-fetch"), text("resuming-socket"), test)
	}
	awaitTrue(t, tab, both(`text.includes("collects there")`))
	check(t, chromedp.Do(tab, chromedp.Reload()))
	// The panels without the script have started again, so they are some 30 words behind.
	awaitTrue(t, tab, both(`text.length > `+text("plain-fetch")+`.length + 100`))
	awaitTrue(t, tab, both(`/^An aquifer .* last rain\. $/.test(text) && text.split("An aquifer").length === 2`))
	awaitTrue(t, tab, `document.querySelectorAll("[id^=resuming] .complete").length === 2`)
}
