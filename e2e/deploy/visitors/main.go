// Command visitors browses a Gitea until it is stopped. It prints each failure, and its totals every second.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

const (
	visitors = 8
	pause    = 100 * time.Millisecond
)

// step is a request and the status that Gitea gives it.
type step struct {
	method, path, form string
	status             int
}

var visit = []step{
	{http.MethodGet, "/explore/repos", "", http.StatusOK},
	{http.MethodPost, "/user/login", "user_name=ada&password=wrong", http.StatusOK}, // no proxy may repeat a POST to hide a failure
	{http.MethodGet, "/assets/img/logo.svg", "", http.StatusOK},
	{http.MethodGet, "/jobs", "", http.StatusNotFound}, // a path of the node's API
}

func (s step) send(client *http.Client, site string) error {
	request, err := http.NewRequestWithContext(context.Background(), s.method, site+s.path, strings.NewReader(s.form))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != s.status {
		return fmt.Errorf("%s %s: %s: %.300q", s.method, s.path, response.Status, body)
	}
	return err
}

// totals is safe for concurrent use.
type totals struct {
	mu             sync.Mutex
	served, failed int
	slowest        time.Duration
}

func (t *totals) add(took time.Duration, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.slowest = max(t.slowest, took)
	if err == nil {
		t.served++
		return
	}
	t.failed++
	log.Print("failure: ", err)
}

func (t *totals) print() {
	t.mu.Lock()
	defer t.mu.Unlock()
	log.Printf("served=%d failed=%d slowest=%.1fs", t.served, t.failed, t.slowest.Seconds())
}

func browse(site string, keepAlive bool, sum *totals) {
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: !keepAlive}}
	for {
		for _, s := range visit {
			start := time.Now()
			err := s.send(client, site)
			sum.add(time.Since(start), err)
			<-time.After(pause)
		}
	}
}

func awaitSite(site string) {
	client := &http.Client{Timeout: time.Minute}
	for {
		err := visit[0].send(client, site)
		if err == nil {
			return
		}
		log.Print("waiting for the site: ", err)
		<-time.After(time.Second)
	}
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: visitors URL")
	}
	log.SetOutput(os.Stdout)
	site := os.Args[1]
	awaitSite(site)
	var sum totals
	for i := range visitors {
		go browse(site, i%2 == 0, &sum)
	}
	for range time.Tick(time.Second) {
		sum.print()
	}
}
