package signing

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// The sizes of a secret that the Standard Webhooks specification allows.
const minSecretBytes, maxSecretBytes = 24, 64

// ParseSecrets decodes Standard Webhooks secrets. The error does not contain a secret.
func ParseSecrets(texts []string) ([][]byte, error) {
	secrets := make([][]byte, len(texts))
	for i, text := range texts {
		encoded, prefixed := strings.CutPrefix(text, "whsec_")
		secret, err := base64.StdEncoding.DecodeString(encoded)
		var got string
		switch {
		case !prefixed:
			got = "does not start with whsec_"
		case err != nil:
			got = "is not base64"
		case len(secret) < minSecretBytes || len(secret) > maxSecretBytes:
			got = fmt.Sprintf("has %d bytes", len(secret))
		default:
			secrets[i] = secret
			continue
		}
		return nil, fmt.Errorf("each secret must be whsec_ followed by %d to %d bytes in base64, but secret %d %s",
			minSecretBytes, maxSecretBytes, i+1, got)
	}
	return secrets, nil
}

// standardHeaders returns the Standard Webhooks headers, with one signature for each secret.
func standardHeaders(secrets [][]byte, d Delivery, timestamp string) ([]job.Header, error) {
	signatures := make([]string, len(secrets))
	for i, secret := range secrets {
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte(d.ID + "." + timestamp + "."))
		if err := d.hash(mac); err != nil {
			return nil, err
		}
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return []job.Header{
		{Name: "webhook-id", Value: d.ID},
		{Name: "webhook-timestamp", Value: timestamp},
		{Name: "webhook-signature", Value: strings.Join(signatures, " ")},
	}, nil
}
