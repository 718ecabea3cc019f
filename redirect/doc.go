// Package redirect sends a request that the local region cannot serve to another region.
//
// A Provider lists the regions. A Router probes them, chooses among the live ones, sends the job there as a signed
// request (a hop), and relays the response. A region that receives a hop never redirects it further.
//
// Before each hop the Router pins the job's idempotency key to the region in durable storage. A request that is not
// idempotent and may have reached a region is sent to no other, and a repeated request follows the pin, also after a
// restart.
//
// Pins are local to one node. Requests that carry one key and enter different regions can both run, unless the regions
// share an idempotency store.
//
// A request is redirected if the node cannot connect, if the target responds with 503 or 529, or if it asks for that in a header.
// After a timeout or a lost connection, a POST or a PATCH is not, because the target may have executed it. A request whose target
// responds with 429, is paused or has a backlog joins the local queue instead.
//
// Regions are tried nearest first. Without shared idempotency, a POST or a PATCH starts with the region that its key hashes to, so
// that duplicates meet there. Any response of the target ends the tour, even a 500. A job that another region queues belongs to
// that region, which sends its webhook even if the client disconnects. The client's event stream then starts with the event
// "rerouted".
//
// A pin lasts 23.5 hours after the node has relayed a 2xx, 30 minutes after any other result, and otherwise 26 hours. Each repeat
// renews it. If the user gets another owner meanwhile, a repeat can go to a different region.
//
// A region is live if one of its nodes is ready and has the same peer secret. A static list needs only one running node of each
// region, because a node learns the other members from it (members.go), and remembers them through a restart. It never uses http in
// a region that has an https seed.
package redirect
