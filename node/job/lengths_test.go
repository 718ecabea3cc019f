package job_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestLongFieldsAreRejectedAboveTheirLimits(t *testing.T) {
	const url = "https://a.test/"
	for field, limit := range map[string]int{"user_id": 4096, "idempotent_key": 8192, "url": 65536, "webhook_url": 65536} {
		decode := func(size int) error {
			fields := map[string]string{"user_id": "u", "idempotent_key": "k", "method": "GET", "url": url}
			fields[field] = url + strings.Repeat("a", size-len(url))
			body, _ := json.Marshal(fields)
			_, err := job.Decode(body, job.Hints{}, job.Rules{})
			return err
		}
		if err := decode(limit); err != nil {
			t.Errorf("%s at its limit: %v", field, err)
		}
		want := fmt.Sprintf("%s must have at most %d bytes, got %d", field, limit, limit+1)
		if err := decode(limit + 1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
