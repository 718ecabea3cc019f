package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// batch is a set of jobs that a script submits and checks together.
type batch struct {
	w       *testbed
	name    string // the start of each key, with the jobs' traits
	size    int
	tenants []string
}

const batchTenants = 10

func (w *testbed) newBatch(name string, size int) *batch {
	b := &batch{w: w, name: name, size: size}
	for i := range batchTenants {
		b.tenants = append(b.tenants, b.key(i))
	}
	return b
}

func (b *batch) key(i int) string { return b.name + "-" + strconv.Itoa(i) }

// ownedBy gives the batch new tenants that m owns. Standalone nodes need none.
func (b *batch) ownedBy(m *member) step {
	return func(ctx context.Context) error {
		for found, i := 0, 0; found < batchTenants && b.w.provider != standalone; i++ {
			var owner struct {
				ID endpoint `json:"id"`
			}
			if err := m.read(ctx, "/cluster/owner?user_id="+b.key(i), &owner); err != nil {
				return err
			}
			if owner.ID == m.id {
				b.tenants[found] = b.key(i)
				found++
			} else if i > 100*batchTenants {
				return fmt.Errorf("%s owns only %d of %d tenants", m.id, found, i)
			}
		}
		return nil
	}
}

// submit sends the jobs to m, evenly over the given time, and retries each until it is acknowledged. A second call repeats the keys.
func (b *batch) submit(m *member, over time.Duration) step {
	return func(ctx context.Context) error {
		l := b.w.load
		l.balancer = newBalancer(l.http)
		l.balancer.add(backend{node: m.id, url: "http://" + m.clients})
		ctx, cancel := context.WithTimeout(ctx, over+2*patience)
		defer cancel()
		repeat, begin := len(b.entries()) > 0, time.Now()
		var clients sync.WaitGroup
		for i := range b.size {
			due, user := begin.Add(over*time.Duration(i)/time.Duration(b.size)), b.tenants[i%batchTenants]
			if pause(ctx, time.Until(due)) != nil {
				break
			}
			if !repeat {
				l.ledger.send(b.key(i), user, due, time.Now())
			}
			clients.Go(func() { l.submitUntilAcked(ctx, b.key(i), user) })
		}
		clients.Wait()
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("submit the %s jobs to %s: %w", b.name, m.id, err)
		}
		return nil
	}
}

// entries returns the history of the jobs that have been sent.
func (b *batch) entries() []entry {
	return slices.DeleteFunc(b.w.ledger.snapshot(), func(e entry) bool { return !strings.HasPrefix(e.Key, b.name+"-") })
}

// atMost checks that no more than limit jobs match. what describes those jobs.
func (b *batch) atMost(limit int, what string, match func(entry) bool) step {
	return func(context.Context) error {
		var n int
		for _, e := range b.entries() {
			if match(e) {
				n++
			}
		}
		if n > limit {
			return fmt.Errorf("%d of %d %s jobs %s, the limit is %d", n, b.size, b.name, what, limit)
		}
		return nil
	}
}

// finished waits until no more than left jobs lack a webhook.
func (b *batch) finished(left int) step {
	return eventually(b.atMost(left, "are unfinished", func(e entry) bool { return !e.ended() }))
}

// allReplicated expects that each job was acknowledged as replicated.
func (b *batch) allReplicated() step {
	return b.w.expect(b.atMost(0, "were not replicated", func(e entry) bool { return !e.Receipts[0].Replicated }))
}

// noneReplicated expects that no job was acknowledged as replicated.
func (b *batch) noneReplicated() step {
	return b.w.expect(b.atMost(0, "were called replicated", func(e entry) bool { return e.Receipts[0].Replicated }))
}
