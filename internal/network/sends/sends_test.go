package sends

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestCountCrossesNodesInBothDirections(t *testing.T) {
	for _, c := range []struct {
		name                        string
		lostBefore, lostThere       int
		senderLast, receiverIsSpent bool
	}{
		{"no loss", 0, 0, false, false},
		{"the receiver reports its loss", 0, 1, true, false},
		{"the receiver continues the count", 1, 1, true, true},
		{"the receiver has both sends", 0, 2, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				count := Continue(w, r)
				for range c.lostThere {
					count.Lose()
				}
				if count.Spent() != c.receiverIsSpent {
					t.Errorf("the receiver's count is spent: %v", count.Spent())
				}
			}))
			defer receiver.Close()
			count, header := new(Count), http.Header{}
			for range c.lostBefore {
				count.Lose()
			}
			ctx, stop := count.Forward(t.Context(), header)
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, receiver.URL, http.NoBody)
			req.Header = header
			resp, err := receiver.Client().Do(req)
			if stop(); err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if count.Last() != c.senderLast || resp.Header[Header] != nil || resp.Close != (c.lostBefore == 0 && c.lostThere > 0) {
				t.Errorf("the sender is at its last send: %v; the response has %v", count.Last(), resp.Header)
			}
		})
	}
}

func TestSenderWithoutTheHeaderGetsNoReport(t *testing.T) {
	w := httptest.NewRecorder()
	if Continue(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", http.NoBody)).Lose(); w.Code != http.StatusOK {
		t.Errorf("got a %d", w.Code)
	}
}

func TestHeadThroughAProxyGetsNoReport(t *testing.T) {
	for proxied, want := range map[bool]int{false: http.StatusProcessing, true: http.StatusOK} {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodHead, "/", http.NoBody)
		r.Header.Set(Header, "0")
		r.Close = proxied
		count := Continue(w, r)
		if count.Lose(); w.Code != want || !count.Last() {
			t.Errorf("proxied: %v; got a %d, and the next send is the last: %v", proxied, w.Code, count.Last())
		}
	}
}
