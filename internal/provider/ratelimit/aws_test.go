package ratelimit

import (
	"net/http"
	"testing"
	"time"
)

func TestAWSThrottlesInEachProtocol(t *testing.T) {
	for _, tt := range []struct {
		status       int
		header, body string
		want         Class
	}{
		{400, "", `{"__type":"com.amazon.coral.availability#ThrottlingException","message":"Rate exceeded"}`, Throttled},
		{400, "ThrottlingException:http://internal.test/", `{}`, Throttled},
		{400, "", `<ErrorResponse><Error><Code>Throttling</Code></Error></ErrorResponse>`, Throttled},
		{503, "", `<Error><Code>SlowDown</Code></Error>`, Throttled},
		{400, "", `{"__type":"LimitExceededException"}`, Permanent},
		{400, "", `{"message":"no table is named <Code>Throttling</Code>"}`, Permanent},
	} {
		h, body := http.Header{"X-Amzn-Errortype": {tt.header}}, []byte(tt.body)
		got := Response(tt.status, h, body, time.Time{}).Class
		if got != tt.want || got == Throttled && !AboutRate(h, body) {
			t.Errorf("%+v: got the class %d, and AboutRate is %v", tt, got, AboutRate(h, body))
		}
	}
}
