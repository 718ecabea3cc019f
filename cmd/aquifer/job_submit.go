package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// submitCommand submits one job, from flags or from JSON, or a file of jobs.
type submitCommand struct {
	From string `arg:"" optional:"" name:"-" help:"Read the job as JSON, as POST /jobs takes it, from standard input."`

	File     nonEmpty `help:"Submit the jobs in this file, which has one JSON job on each line, or is a JSON array, also gzipped or in UTF-16; - is standard input." placeholder:"PATH"`
	FromLine int      `help:"Skip the lines of --file before this one. Pass the line of the last progress message if the idempotency keys have expired since, or a node is down." placeholder:"N"`

	Job  jobFlags `embed:"" group:"The job:"`
	Sync bool     `help:"Wait until the job is on disk, whatever the node's own setting is."`
	Wait bool     `help:"Wait for the job to finish and print its events, or with --file each finished job as a line of JSON. The exit code is 3 if a job failed."`
	JSON bool     `name:"json" help:"Print the node's response, and with --wait the events, as JSON."`
	nodeFlags
}

// jobFlags describe a job. The zero value means that no job flag was given.
type jobFlags struct {
	URL               nonEmpty       `name:"url" help:"Address to call. Required unless --pool is given." placeholder:"URL"`
	Pool              nonEmpty       `help:"Pool whose members receive the job, instead of --url." placeholder:"ID"`
	Method            nonEmpty       `help:"HTTP method (default: POST with a body or --after, else GET)." placeholder:"METHOD"`
	User              nonEmpty       `help:"Tenant that the job belongs to (default: the user of a user token, else cli)." placeholder:"NAME"`
	Key               nonEmpty       `help:"Idempotency key: the node accepts one job for each user and key (default: random)." placeholder:"TEXT"`
	Webhook           nonEmpty       `help:"URL that receives the result. session:NAME names a WebSocket session instead (default: none)." placeholder:"URL"`
	WebhookHeader     []string       `sep:"none" help:"Header of the webhook, such as its receiver's Authorization. May be repeated." placeholder:"'NAME: VALUE'"`
	Header            []string       `sep:"none" help:"Header of the request, such as 'Accept: text/plain'. May be repeated." placeholder:"'NAME: VALUE'"`
	Body              string         `xor:"body" help:"Body of the request." placeholder:"TEXT"`
	BodyFile          string         `xor:"body" help:"File with the body of the request; - is standard input." placeholder:"PATH"`
	MaxRetries        *int           `help:"Retries after a failed attempt: 0 to 100, or --max-retries=-1 to retry until the deadline (default: 14)." placeholder:"N"`
	WebhookMaxRetries *int           `help:"Retries of the webhook: 0 to 100, or --webhook-max-retries=-1 for 24 hours (default: 10)." placeholder:"N"`
	Timeout           *time.Duration `help:"Timeout of one attempt, such as 30s; 0 for none (default: the target's)." placeholder:"TIME"`
	Delay             time.Duration  `help:"Hold the job back for this long, such as 90m; at most 720h." placeholder:"TIME"`
	Priority          nonEmpty       `help:"Order among the tenant's waiting jobs: high, normal or low (default: normal)." placeholder:"NAME"`
	OrderKey          nonEmpty       `help:"Run the job only after the user's earlier jobs with this order key have finished." placeholder:"TEXT"`
	Group             nonEmpty       `help:"Make the job a member of this group of its user." placeholder:"NAME"`
	After             nonEmpty       `help:"Run the job once this group has no unfinished member. A POST without a body gets their results." placeholder:"GROUP"`
}

func (c *submitCommand) Run(p *process, node *client.Client) error {
	switch {
	case c.File != "":
		return c.submitFile(p, node)
	case c.FromLine != 0:
		return fail(exitUsage, "--from-line requires --file")
	}
	s, err := c.submission(p)
	if err != nil {
		return err
	}
	for _, warning := range warningsAbout(s) {
		_, _ = fmt.Fprintln(p.stderr, "warning:", printable(warning))
	}
	if path, ok := strings.CutPrefix(c.Job.Body, "@"); ok {
		_, _ = fmt.Fprintf(p.stderr, "warning: --body sends the text %q; to send the file, use --body-file %s\n", c.Job.Body,
			display.ShellWord(path))
	}
	if c.Sync {
		s.WithDurability = "sync"
	}
	printsBody := c.Wait && c.JSON
	s.StreamResponse = s.StreamResponse || printsBody
	receipt, err := c.submit(node, s)
	if err != nil {
		return c.explain(err)
	}
	if err := c.printReceipt(p, receipt); err != nil {
		return err
	}
	switch {
	case receipt.PayloadMismatch:
		return &exitError{code: exitUsage} // the key belongs to a different job, which printReceipt has reported
	case !c.Wait:
		return nil
	case receipt.JobGone && receipt.Status == job.Completed:
		return nil // it has run, and printReceipt has said so
	}
	stream := node.Observe(context.Background(), receipt.JobID, fromStart)
	if printsBody {
		stream = bodyReader{node, p.stderr}.completeEvents(receipt.JobID, stream)
	}
	return follow(p.stdout, stream, c.JSON, c.nodeFlags)
}

// submit sends the job. A job from flags without --user belongs to the user cli, unless the token has a user of its own.
func (c *submitCommand) submit(node *client.Client, s client.Submission) (receipt client.Receipt, err error) {
	if c.From != "" {
		return node.Submit(context.Background(), s)
	}
	err = withDefaultUser(s.UserID, func(user string) (err error) {
		s.UserID = user
		receipt, err = node.Submit(context.Background(), s)
		return err
	})
	return receipt, err
}

// withDefaultUser sends a request for a user. Without one it tries the user cli, and then the user of a user token.
func withDefaultUser(user string, send func(user string) error) error {
	if user == "" {
		if err := send("cli"); !isForbidden(err) {
			return err
		}
	}
	return send(user)
}

// printReceipt prints only the job ID on standard output, for scripts, and the explanation on standard error.
func (c *submitCommand) printReceipt(p *process, r client.Receipt) error {
	if c.JSON {
		return printJSON(p.stdout, r)
	}
	note := "accepted; follow it with: aquifer job watch " + r.JobID
	switch {
	case r.PayloadMismatch:
		note = fmt.Sprintf("nothing new accepted: the key belongs to a %s job with a different request", r.Status)
	case r.JobGone:
		note = fmt.Sprintf("nothing new accepted: the key belongs to a %s job that the node has deleted for room", r.Status)
	case r.Duplicate:
		note = fmt.Sprintf("nothing new accepted: the key belongs to this job, which is %s", r.Status)
	case c.Wait:
		note = "accepted"
	}
	if _, err := fmt.Fprintln(p.stderr, note); err != nil {
		return err
	}
	_, err := fmt.Fprintln(p.stdout, r.JobID)
	return err
}

// submission builds the job from the flags or from standard input.
func (c *submitCommand) submission(p *process) (client.Submission, error) {
	flagged := !reflect.ValueOf(c.Job).IsZero()
	switch {
	case c.From == "" && !flagged:
		return client.Submission{}, fail(exitUsage, "no job given: use --url, or - for JSON on standard input\nSee aquifer job submit --help.")
	case c.From == "":
		return c.Job.submission(p.stdin)
	case c.From != "-":
		return client.Submission{}, fail(exitUsage, "unexpected argument %q: the only one is - for JSON on standard input", c.From)
	case flagged:
		return client.Submission{}, fail(exitUsage, "- reads the whole job from standard input and cannot be combined with job flags")
	default:
		return readSubmission(p.stdin)
	}
}

func (f *jobFlags) submission(stdin io.Reader) (client.Submission, error) {
	body, err := f.body(stdin)
	if err != nil {
		return client.Submission{}, err
	}
	headers, err := parseHeaders(f.Header)
	if err != nil {
		return client.Submission{}, err
	}
	webhookHeaders, err := parseHeaderFlag("--webhook-header", f.WebhookHeader)
	switch {
	case err != nil:
		return client.Submission{}, err
	case f.URL == "" && f.Pool == "":
		return client.Submission{}, fail(exitUsage, "--url is required")
	}
	s := client.Submission{
		UserID: string(f.User), IdempotentKey: string(f.Key), URL: string(f.URL), PoolID: string(f.Pool), Method: string(f.Method),
		Headers: headers, Body: body, WebhookURL: string(f.Webhook), MaxRetries: f.MaxRetries, WebhookMaxRetries: f.WebhookMaxRetries,
		DelayMS: f.Delay.Milliseconds(), Priority: string(f.Priority), OrderKey: string(f.OrderKey), WebhookHeaders: webhookHeaders,
		Group: string(f.Group), After: string(f.After),
	}
	if s.IdempotentKey == "" {
		s.IdempotentKey = rand.Text()
	}
	if s.Method == "" {
		s.Method = "GET"
		if len(body) > 0 || s.After != "" {
			s.Method = "POST"
		}
	}
	if f.Timeout != nil {
		ms := f.Timeout.Milliseconds()
		s.TimeoutMS = &ms
	}
	return s, nil
}

func (f *jobFlags) body(stdin io.Reader) (body []byte, err error) {
	switch f.BodyFile {
	case "":
		return []byte(f.Body), nil
	case "-":
		body, err = io.ReadAll(stdin)
	default:
		body, err = os.ReadFile(f.BodyFile)
	}
	if err != nil {
		return nil, fail(exitUsage, "--body-file: %w", err)
	}
	return body, nil
}

// parseHeaders parses the values of --header.
func parseHeaders(list []string) (map[string]string, error) { return parseHeaderFlag("--header", list) }

// parseHeaderFlag parses the "Name: value" strings of a flag.
func parseHeaderFlag(flag string, list []string) (map[string]string, error) {
	if len(list) == 0 {
		return nil, nil
	}
	headers := make(map[string]string, len(list))
	for _, h := range list {
		name, value, ok := strings.Cut(h, ":")
		if !ok || name == "" {
			return nil, fail(exitUsage, "%s must be 'Name: value', got %q", flag, h)
		}
		if _, twice := headers[name]; twice {
			return nil, fail(exitUsage, "%s %s is given twice", flag, name)
		}
		headers[name] = strings.TrimSpace(value)
	}
	return headers, nil
}

func (*submitCommand) examples() string {
	return `Examples:
  aquifer job submit --url https://example.com/ --wait
  aquifer job submit --url https://api.example.com/v1/x --webhook https://example.com/hook/order-17 \
      --user alice --key order-17 --header 'Authorization: Bearer ...' --body-file order.json
  echo '{"user_id":"alice","idempotent_key":"order-17","method":"GET",
         "url":"https://example.com/"}' | aquifer job submit -
  aquifer job submit --file jobs.jsonl > ids.tsv
  aquifer job submit --file jobs.jsonl --user alice --header 'Authorization: Bearer ...' --wait > results.jsonl

Without --wait, only the job ID is written to standard output. Repeating the same --user and --key is
safe: the node returns the existing job. The exit code is 2 if that job has a different
request.

--file prints each job's line number and ID, and waits while the node rejects jobs for now. It can be
run again after an interruption: jobs that the node still has are not submitted twice. --user,
--order-key, --group and --after apply to the jobs without their own, and --header to all. After an
invalid line, the later lines with its order key or after its group are left out, through all stages.
Correct the line, and submit the file again. --wait prints the jobs as they finish. The command gives up
after 10 minutes of 503. With --file -, it submits the lines of a pipe as they arrive.

Try next: aquifer job watch ID, aquifer job get ID
`
}
