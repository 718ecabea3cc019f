package isolation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/provider/objects"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/owners"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	day = 24 * time.Hour
	// maxPages limits the requests for one page of a user's list.
	maxPages     = 500
	maxPageBytes = 16 << 20
)

// retention outlasts the objects that providers delete by themselves. The record of any other object stays until a client deletes it.
var retention = map[string]time.Duration{
	objects.Responses: 31 * day, objects.Items: 31 * day, objects.Completions: 31 * day,
	objects.Interactions: 56 * day, objects.UploadSessions: 8 * day,
}

// deletedRetention lets a deleted object serve as the cursor of a list, and lets the deletion reach a node that is down.
const deletedRetention = 7 * day

// Sender makes one request.
type Sender interface {
	Do(ctx context.Context, c dispatch.Call) (dispatch.Outcome, pace.Signal)
}

// attempt is one attempt of a marked call.
type attempt struct {
	caller
	next    Sender
	job     *job.Job
	op      objects.Operation
	access  mark.Access
	deletes bool
}

// Wrap returns the Sender for a marked call.
func (g *Guard) Wrap(next Sender, j *job.Job) Sender { return g.newAttempt(next, j) }

func (g *Guard) newAttempt(next Sender, j *job.Job) *attempt {
	q := &j.Request
	access, path := mark.Of(q)
	a := &attempt{next: next, job: j, op: objects.OperationOf(q.Method, path), access: access}
	a.caller = g.callerOf(q, access.IsLenient())
	a.deletes = q.Method == http.MethodDelete && a.op.Part == ""
	return a
}

// Do implements Sender.
func (a *attempt) Do(ctx context.Context, c dispatch.Call) (out dispatch.Outcome, sig pace.Signal) {
	q := &a.job.Request
	confined := a.access != mark.Admin && a.access != mark.AdminForUser
	if isHop := c.Exchange != nil; !isHop {
		c.Headers = slices.DeleteFunc(slices.Clone(c.Headers), mark.Is)
	}
	isHandshake := c.Sink != nil && c.Sink.WebSocket
	// The first region has the user's records, so it filters the response to a hop.
	filters := confined && (q.Call == nil || !q.Call.Crossed)
	if filters && a.op.Action == objects.List && !isHandshake {
		return a.list(ctx, c)
	}
	issues := a.op.Action == objects.Create || a.op.Action == objects.Use
	c.SeeksIDs = c.SeeksIDs || issues && a.op.Kind != objects.Completions // the first event has a completion's only ID
	observe := c.Observe
	c.Observe = func(resp *http.Response) {
		if filters && a.op.Action == objects.List && resp.StatusCode/100 == 2 { // the server has ignored the handshake
			_ = resp.Body.Close()
			resp.Body, resp.ContentLength = http.NoBody, 0
		}
		objects.Watch(a.op, resp, func(ref objects.Ref) { a.record(ctx, ref) })
		if observe != nil {
			observe(resp)
		}
	}
	if out, sig = a.next.Do(ctx, c); filters && out.Socket != nil {
		out.Socket = newSocket(a, out.Socket)
	}
	return out, sig
}

// record makes the user the owner of an object in a response. Only its creation takes an object from another user: Gemini lets
// a client name a file, and the name is free again when that file has expired.
func (a *attempt) record(ctx context.Context, ref objects.Ref) {
	if a.lenient && a.mayBeShared(ctx, ref) {
		return
	}
	keep, expires := retention[ref.Kind]
	unstored := a.access.IsUnstored() && expires
	if unstored && ref.Kind != objects.Items { // the next turn repeats the items, and some have only an ID
		return
	}
	k, now := a.keyOf(ref), time.Now()
	found, err := a.Owners.Get(ctx, k)
	old, known := found[k]
	r := owners.Record{User: a.user, At: max(now.UnixNano(), old.At+1), Unstored: unstored}
	newItem := ref.Kind == objects.Items && a.op.Action != objects.Use
	taken := known && old.User != a.user
	if taken && newItem {
		k, known = a.keyOf(a.ownCopy(ref)), false
	}
	switch created := a.op.Action == objects.Create && ref.Kind == a.op.Kind; {
	case a.deletes && known && ref == a.op.Ref:
		r.User, keep = old.User, deletedRetention
	case created && (a.access != mark.Admin || known):
	case known, err != nil, a.deletes, a.access == mark.Admin:
		return
	}
	if keep > 0 {
		r.Expires = now.Add(keep).Unix()
	}
	a.Owners.Set(a.job.ID, k, r)
}

// mayBeShared reports whether an object in a response may be an older one without an owner. Recording it would take it
// from the other users.
func (a *attempt) mayBeShared(ctx context.Context, ref objects.Ref) bool {
	if objects.MayCite(a.op, ref) {
		return true
	}
	if a.op.Action != objects.Use {
		return false
	}
	used := a.keyOf(a.op.Ref)
	found, _ := a.Owners.Get(ctx, used) // an error records nothing
	return found[used].User != a.user
}

// list returns the next page that has objects of the user, without any others. An SDK would take an empty page for the last.
func (a *attempt) list(ctx context.Context, c dispatch.Call) (out dispatch.Outcome, sig pace.Signal) {
	c.Sink = nil // the client gets the outcome instead
	path, rawQuery, _ := strings.Cut(c.URL, "?")
	asked, _ := url.ParseQuery(rawQuery) // Admit has checked it
	query := maps.Clone(asked)
	anthropic := slices.ContainsFunc(c.Headers, func(h job.Header) bool { return h.Name == "Anthropic-Version" })
	for range maxPages {
		if out, sig = a.next.Do(ctx, c); out.Class != "" || out.Status/100 != 2 {
			return out, sig
		}
		page, found, err := a.readPage(ctx, &out)
		if a.mayBeOtherAPI(c) && (errors.Is(err, errNoPage) || err == nil && !page.HasProviderForm() && !ownsAny(found)) {
			return out, sig
		}
		if err != nil {
			return failure(out, "the provider's list cannot be filtered"), sig // the error may quote the list
		}
		more := page.Advance(query, anthropic)
		isOwn := func(ref objects.Ref) bool { return found[a.keyOf(ref)].User == a.user }
		body := page.Filter(asked, isOwn, func(ref objects.Ref) { a.record(ctx, ref) })
		if len(page.Refs) > 0 || !more {
			return withBody(out, body), sig
		}
		dispatch.LeaseOf(ctx).Keep(0)
		c.URL = path + "?" + query.Encode()
	}
	return failure(out, fmt.Sprintf("%d pages of the provider's list have no object of this user; narrow the list", maxPages)), sig
}

// mayBeOtherAPI reports whether only the path suggests that a call goes to a model provider. Other APIs have /v1/files
// too, and the default leaves their lists alone. Google's are always filtered, because a client can choose their form.
func (a *attempt) mayBeOtherAPI(c dispatch.Call) bool {
	u, err := url.Parse(c.URL)
	if err != nil || !a.lenient || strings.Contains(u.Path, "/v1beta") {
		return false
	}
	_, isProvider := catalog.AtHost(u.Hostname())
	return !isProvider
}

func ownsAny(found owners.Records) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(found)), func(r owners.Record) bool { return r != owners.Record{} })
}

var errNoPage = errors.New("the response is no list of a provider")

// readPage returns the page in a response, and the records of its objects.
func (a *attempt) readPage(ctx context.Context, out *dispatch.Outcome) (*objects.Page, owners.Records, error) {
	var content bytes.Buffer
	if _, err := contentcoding.Decode(&content, out.Body, contentcoding.Of(out.Header), maxPageBytes); err != nil {
		return nil, nil, err
	}
	page, err := objects.ParsePage(a.op.Kind, content.Bytes())
	if err != nil && !out.Truncated {
		err = errNoPage
	}
	if err != nil {
		return nil, nil, err
	}
	refs := make(map[objects.Ref]bool)
	for _, ref := range page.Refs {
		refs[ref] = true
	}
	found, err := a.lookUp(ctx, refs)
	return page, found, err
}

func withBody(out dispatch.Outcome, body []byte) dispatch.Outcome {
	header := http.Header{}
	maps.Copy(header, out.Header)
	for _, name := range []string{"Content-Length", "Content-Encoding", "Etag", "Link"} {
		delete(header, name)
	}
	header.Set("Content-Type", "application/json")
	out.Header, out.Body, out.Truncated = header, body, false
	return out
}

func failure(out dispatch.Outcome, message string) dispatch.Outcome {
	body, _ := json.Marshal(sdkerror.New(sdkerror.Detail{Message: "isolate_users: " + message})) // it has only text
	out.Status = http.StatusBadGateway
	return withBody(out, body)
}
