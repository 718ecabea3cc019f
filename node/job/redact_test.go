package job_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestRedactURLHidesOnlyCredentials(t *testing.T) {
	// Each S is a credential.
	for _, raw := range []string{
		"https://a.test/@ada/x?author=ada@a.test&keyword=k&design=1&max_tokens=5&flag&&#top",
		"https://a.test/v1?key=S&alt=sse",
		"https://S@a.test/x?page=2",
		"https://a.test/?X-Amz-Credential=S&X-Amz-signature=S&%6Bey=S&sig=S&code=S&appid=S&auth[0]=S&n=1",
		"https://a.test/?password=S&bad=%zz#access_token=S",
		"?client_secret=S",
	} {
		if got, want := job.RedactURL(strings.ReplaceAll(raw, "S", "hunter2")), strings.ReplaceAll(raw, "S", job.Redacted); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	for _, nested := range []string{"%2Fb%3Ftoken%3Dhunter2", "https://ada:hunter2@b.test/", "1;key=hunter2"} {
		if got := job.RedactURL("https://a.test/?next=" + nested + "&n=1"); got != "https://a.test/?next=[redacted]&n=1" {
			t.Errorf("%s: got %s", nested, got)
		}
	}
}
