package usage

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the day is 2000-01-01
		l := open(t, nil, time.Now())
		l.Add(Key{"=1+1", "llm", "a,b"}, oneCall, time.Now())
		l.Add(ada, oneCall, time.Now().Add(-30*day))
		yesterday := time.Now().Add(-day)
		l.Add(Key{User: "bob", Route: "git"}, Counts{BackendUS: 500}, yesterday)
		l.Add(Key{User: "eve", Route: "git"}, Counts{BackendUS: 1500}, yesterday)
		l.Add(Key{User: "eve", Route: "wiki"}, Counts{BackendUS: 9000}, yesterday)
		l.Add(Key{User: "eve", Route: "git"}, Counts{BackendUS: 9000}, yesterday.Add(-day))
		for query, want := range map[string]string{
			"":                            `"backend_seconds":0.0005,"backend_share":0.25}`,
			"user_id=bob":                 `"backend_seconds":0.0005}`,
			"format=csv":                  ",0.002,0.7500\n",
			"user_id=ada":                 `{"usage":[],"missing_nodes":[]}`,
			"from=0001-01-01&model=small": `[{"day":"1999-12-02","user_id":"ada","route":"llm","model":"small","calls":1,`,
			"from=today&format=csv":       "backend_share\n2000-01-01,'=1+1,llm,\"a,b\",1,0,0.000,7,2,3,10,0,0,0.000,0.000,\n",
			"from=31.1.2026":              `from must be today or a date such as 2000-01-01, got \"31.1.2026\"`,
			"from=today&to=1999-12-31":    "from must not be after to, got 2000-01-01 and 1999-12-31",
			"user=ada":                    `got \"user\"`,
			"user_id=ada&user_id=bob":     "user_id must appear only once",
			"format=xml":                  "format must be json or csv",
		} {
			w := httptest.NewRecorder()
			(&Reporter{Ledger: l}).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/usage?"+query, nil))
			if !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s: got %s, want %s", query, w.Body, want)
			}
		}
	})
}
