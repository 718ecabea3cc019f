package kinds_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

func parseRequest(request string) *kinds.URL {
	method, target, _ := strings.Cut(request, " ")
	u := kinds.Parse(method, target, 0)
	return &u
}

func TestMarksTellLaterRequestsApart(t *testing.T) {
	for _, c := range []struct{ marked, other, like, unlike string }{
		{"GET /events", "GET /page", "GET /events", "GET /about"},
		{"GET /api/poll/1", "GET /api/items/1", "GET /api/poll/2", "GET /api/users/1"},
		{"GET /items?wait=1&after=7", "GET /items?after=7", "GET /items?wait=1&after=9", "GET /items?after=9"},
		{"GET /socket.io/?sid=a", "POST /socket.io/?sid=a", "GET /socket.io/?sid=b", "POST /socket.io/?sid=b"},
	} {
		other := parseRequest(c.other)
		marks := kinds.MarksOf([]*kinds.URL{parseRequest(c.marked)}, []*kinds.URL{other})
		if !marks.Match(parseRequest(c.like)) || marks.Match(other) || marks.Match(parseRequest(c.unlike)) {
			t.Errorf("%+v: the marks are %x", c, marks)
		}
	}
}

func TestURLWithoutAWordOfItsOwnHasNoMark(t *testing.T) {
	urls := []*kinds.URL{parseRequest("POST /rpc"), parseRequest("GET /")}
	if marks := kinds.MarksOf(urls, urls[:1]); len(marks) > 0 {
		t.Errorf("the marks are %x", marks)
	}
}

func TestMarksAreBounded(t *testing.T) {
	var urls []*kinds.URL
	for i := range 1000 {
		urls = append(urls, parseRequest(fmt.Sprint("GET /", i)))
	}
	if marks := kinds.MarksOf(urls, nil); len(marks) != 16 {
		t.Errorf("there are %d marks", len(marks))
	}
}
