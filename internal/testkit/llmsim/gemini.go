package llmsim

import (
	"fmt"
	"net/http"
	"regexp"
	"time"
)

// Gemini is the Format and the LimitStyle of Google's generateContent.
type Gemini struct{}

// Match implements Format.
func (Gemini) Match(path string) (string, bool) {
	return matchModel(`^/v1(?:beta)?/models/(.+):(?:generate|streamGenerate)Content$`, path)
}

// matchModel returns the group of a pattern that matches the path.
func matchModel(pattern, path string) (model string, ok bool) {
	match := regexp.MustCompile(pattern).FindStringSubmatch(path)
	if match == nil {
		return "", false
	}
	return match[1], true
}

// Body implements Format.
func (Gemini) Body(c *Call) string { return geminiResponse(c, true, c.Text...) }

// Events implements Format. It has a write for each piece of text.
func (Gemini) Events(c *Call) (events []string) {
	for i, piece := range c.Text {
		events = append(events, "data: "+geminiResponse(c, i == len(c.Text)-1, piece)+"\r\n\r\n")
	}
	return events
}

func geminiResponse(c *Call, last bool, text ...string) string {
	finish := ""
	if last {
		finish = `,"finishReason":"STOP"`
	}
	return fmt.Sprintf(`{"candidates":[{"content":{"role":"model","parts":[{"text":%s}]}%s}],`+
		`"usageMetadata":{"promptTokenCount":%d,"candidatesTokenCount":%d,"totalTokenCount":%d},"modelVersion":%s}`,
		quote(text...), finish, c.InputTokens, c.OutputTokens, c.InputTokens+c.OutputTokens, quote(c.Model))
}

func (Gemini) report(http.Header, *Quota) {} // Gemini sends no rate-limit headers

func (g Gemini) reject(_ *Call, _ *Quota, wait time.Duration) *Rejection {
	return g.Exhausted("Minute", wait)
}

// Exhausted returns the rejection for a quota per "Minute" or "Day". It states the wait as Gemini does: exactly in the message, and
// truncated to seconds in RetryInfo.
func (Gemini) Exhausted(period string, wait time.Duration) *Rejection {
	return &Rejection{Body: fmt.Sprintf(
		`{"error":{"code":429,"message":"You exceeded your current quota, please check your plan and billing details.\nPlease retry in %fs.",`+
			`"status":"RESOURCE_EXHAUSTED","details":[`+
			`{"@type":"type.googleapis.com/google.rpc.QuotaFailure","violations":[{"quotaId":"GenerateRequestsPer%sPerProjectPerModel"}]},`+
			`{"@type":"type.googleapis.com/google.rpc.RetryInfo","retryDelay":"%ds"}]}}`, wait.Seconds(), period, wait/time.Second)}
}
