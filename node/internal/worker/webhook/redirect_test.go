package webhook_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestRedirectShowsItsLocationWithoutSecrets(t *testing.T) {
	const host, token = "https://a-long-name-of-a-host.test", "0123456789abcdef"
	for _, tt := range []struct {
		status                   int
		location, stored, logged string
	}{
		{308, host + "/hook/", host + "/hook/", host + "/hook/"},
		{302, "/login?state=SECRET#SECRET", "/login", "/login"},
		{302, "https://ada:SECRET@b.test/login;jsessionid=SECRET", "https://b.test/login", "https://b.test/login"},
		{301, host + "/hook/" + token, host + "/hook/" + token, host + "/hook/" + job.Redacted},
		{302, "https://SECRET:%zz", "", ""},
		{400, "/SECRET", "", ""},
	} {
		r := newRig(done, answer(tt.status, "Location", tt.location))
		r.run(t)
		if w := r.store.job.Webhook; w.State != job.WebhookRejected || w.LastLocation != tt.stored {
			t.Errorf("%s: the delivery is %+v", tt.location, w)
		}
		log := r.log.String()
		if !strings.Contains(log, tt.logged) || strings.Contains(log, "SECRET") || strings.Contains(log, token) {
			t.Errorf("%s: the log is %s", tt.location, log)
		}
	}
}
