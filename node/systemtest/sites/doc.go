// Package sites tests that a node does not make an ordinary website worse. It has only tests.
//
// A seed generates a site: a service, its URLs, and groups of clients that want 0.3 to 10 times its capacity. The test plays the site
// twice in virtual time, directly and through real nodes, and reports the harms:
//
//   - light:fails: a light group loses over 5 points of its successes, and at least three tasks.
//   - light:slow: its p90 exceeds 1.5 times the direct one plus 0.2 s. Long polls count only their delay, and get 1 s.
//   - room:fails and room:slow: the same for any group, at a demand under 0.8.
//   - goodput: the share of the busiest resource whose results reach a client is over 0.1 lower.
//   - crashes: the service crashes more often.
//
// A task is a page with its assets, a call with its retries, or one request. A group is light if all demand would fit, with a fifth
// to spare, if no user got more than one of this group wants.
//
// A seed also draws traits, which the line of a harmed site names:
//
//   - A kept-alive connection pins its worker, as in Apache's prefork module and in Puma. Direct clients keep no connection to such a site.
//   - The server is one event loop. Renders block it, and slower calls only wait for a database or another service.
//   - The server closes the connection at a hang-up, but goes on working. Scripts may give up early, and ask again.
//   - The API is GraphQL or MCP, whose calls are POSTs to one URL.
//   - Viewers read films slowly, and pause. Only their delay counts.
//   - Up to 2 % of the tasks get one 502, the same tasks in both plays.
//   - The server is killed once, and is back after 3 s. The tasks of that time do not count.
//   - Crawlers take turns among their addresses, or name themselves as a bot.
//   - The route has url instead of urls.
//
// Seeds from 100001 draw four more:
//
//   - The home page, and thus the probe, takes up to 0.2 s longer at random.
//   - Some calls pass the queue of the database or the dependency.
//   - One URL becomes 2 to 8 times slower by itself. The demand is that after the change.
//   - The server closes each connection unannounced, as uWSGI does.
//
// From seed 200001, the clients go directly to the service until 1 to 5 s into the surge, so the node has never seen it idle.
//
// To play many seeds, run
//
//	make bench-sites SEEDS=1-100
//
// Its last line has two means over the overloaded sites: goodput, and prompt, the share of light groups' tasks that succeed within
// 1 s plus twice their time on an idle service. NODES=3 plays a cluster, and CONTENDER=fifo a first-in-first-out queue that knows
// the number of workers. DISGUISE=1 makes crawlers pose as many users. VERBOSE=1 prints each site with the figures of its groups.
// ONLY=Puma plays only the sites whose description has that text.
//
// A seed fixes the site and its timetable, but not the order of simultaneous events, so a borderline harm comes and goes. Judge a
// change on seeds that it was not tuned to. Virtual time cannot show a lack of CPU time.
//
// # Model servers
//
// The files named model_* do the same for an inference server with 1 to 256 slots, with metrics or without:
//
//	make bench-models SEEDS=1-100
//
// An eval, a class or a team of agents meets a node that has just started, beside chats and embeddings, which are light. The server
// has room if it has a slot for every direct call and its cache fits all prompts. A group is harmed by any further failed call, or by
// a p90 above 1.25 times the direct one plus 2 s. Without room, the heavy group is harmed only by a tenth fewer tokens a second.
package sites
