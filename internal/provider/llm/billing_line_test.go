package llm

import "testing"

func TestOnlyTheValuesOfTheBillingLineAreRemoved(t *testing.T) {
	const quoted = `{"messages":[{"content":"What is \"x-anthropic-billing-header: cch=1;\"?"}]}`
	for body, want := range map[string]string{
		`{"system":[{"text":"x-anthropic-billing-header: cc_version=2.1.a; cch=1f;"}]}`: `{"system":[{"text":"x-anthropic-billing-header:"}]}`,
		`{"system":"x-anthropic-billing-header: cch=1f;\nBe brief."}`:                   `{"system":"x-anthropic-billing-header:\nBe brief."}`,
		quoted: quoted,
	} {
		if got := string(WithoutBillingValues([]byte(body))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
