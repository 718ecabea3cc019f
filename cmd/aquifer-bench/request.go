package main

import (
	"strconv"
	"time"
)

// requestTemplate builds the submission requests of one run. It is safe for concurrent use.
type requestTemplate struct {
	host     string   // of the dispatcher
	targets  []string // host:port of the targets, used round-robin
	receiver string   // host:port of the webhook receiver
	tenants  int      // number of tenants, used round-robin
	first    int      // number of the first tenant
	body     []byte
	delay    time.Duration // of each job; 0 for none
	tls      bool          // the targets and the receiver serve HTTPS

	orderKeys int // number of order keys, used round-robin; 0 for none
}

// jobBody is n bytes of text that JSON does not escape.
func jobBody(n int) []byte {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	b := make([]byte, n)
	for i := range b {
		b[i] = letters[i%len(letters)]
	}
	return b
}

// append appends the HTTP request that submits job seq. json is a scratch buffer, which is returned for reuse.
func (f requestTemplate) append(request, json []byte, seq int) (_, _ []byte) {
	json = f.appendJob(json[:0], seq)
	request = append(request, "POST /jobs HTTP/1.1\r\nHost: "...)
	request = append(request, f.host...)
	request = append(request, "\r\nContent-Type: application/json\r\nContent-Length: "...)
	request = strconv.AppendInt(request, int64(len(json)), 10)
	request = append(request, "\r\n\r\n"...)
	return append(request, json...), json
}

// appendJob appends the job's JSON. Both URLs contain the job's number, so that the sinks can identify it without parsing a body.
func (f requestTemplate) appendJob(b []byte, seq int) []byte {
	n := int64(seq)
	b = append(b, '{')
	if f.delay > 0 {
		b = append(strconv.AppendInt(append(b, `"delay_ms":`...), f.delay.Milliseconds(), 10), ',')
	}
	tenant := seq % f.tenants
	if f.orderKeys > 0 {
		key := seq % f.orderKeys
		tenant = key % f.tenants // an order key belongs to one user
		b = append(strconv.AppendInt(append(b, `"order_key":`...), int64(key), 10), ',')
	}
	b = strconv.AppendInt(append(b, `"user_id":"tenant-`...), int64(f.first+tenant), 10)
	b = strconv.AppendInt(append(b, `","idempotent_key":"job-`...), n, 10)
	b = f.appendOrigin(append(b, `","url":"`...), f.targets[seq%len(f.targets)])
	b = strconv.AppendInt(append(b, `/call/`...), n, 10)
	b = append(b, `","method":"POST","headers":{"Content-Type":"text/plain"},"body":"`...)
	b = append(append(b, f.body...), `","webhook_url":"`...)
	b = append(f.appendOrigin(b, f.receiver), `/webhook/`...)
	return append(strconv.AppendInt(b, n, 10), `"}`...)
}

func (f requestTemplate) appendOrigin(b []byte, host string) []byte {
	scheme := "http://"
	if f.tls {
		scheme = "https://"
	}
	return append(append(b, scheme...), host...)
}
