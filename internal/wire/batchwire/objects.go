// Package batchwire holds the wire formats of batches: the objects of OpenAI's Files and Batches API, and the lines of its input
// and output files. The node and the command line share it.
package batchwire

// The limits of an input file, which are OpenAI's.
const (
	MaxLines     = 50_000
	MaxFileBytes = 200 << 20
)

// MaxOpenLines is how many lines of a batch a node queues at a time.
const MaxOpenLines = 4096

// The statuses of a batch that the node uses. It checks a file before it responds, and builds the output when that is read, so no
// batch is "validating" or "finalizing".
const (
	InProgress = "in_progress"
	Cancelling = "cancelling"
	Completed  = "completed"
	Cancelled  = "cancelled"
	Expired    = "expired"
	Failed     = "failed" // the input file is invalid, and nothing was sent
)

// The purposes of a file.
const (
	PurposeInput  = "batch"
	PurposeOutput = "batch_output"
)

// File is an uploaded file, or the output or error file of a batch. Its times are in Unix seconds.
type File struct {
	ID        string `json:"id"`
	Object    string `json:"object"`
	Bytes     int64  `json:"bytes"`
	CreatedAt int64  `json:"created_at"`
	ExpiresAt int64  `json:"expires_at"`
	Filename  string `json:"filename"`
	Purpose   string `json:"purpose"`
	Status    string `json:"status"`

	Aquifer FileDetails `json:"aquifer"`
}

// FileDetails is what a node adds to OpenAI's file object.
type FileDetails struct {
	Route  string `json:"route"`
	UserID string `json:"user_id"`
}

// The codes of an error for a file or a batch that the node has no space for.
const (
	ReasonDiskFull = "disk_full"
	ReasonStorage  = "batch_storage"
)

// NoSpace starts Details.Waiting while the node could not keep the results of further lines.
const NoSpace = "no space for results"

// Batch is the state of a batch. Its times are in Unix seconds.
type Batch struct {
	ID               string  `json:"id"`
	Object           string  `json:"object"`
	Endpoint         string  `json:"endpoint"`
	Model            string  `json:"model,omitempty"` // of the first line
	InputFileID      string  `json:"input_file_id"`
	CompletionWindow string  `json:"completion_window"`
	Status           string  `json:"status"`
	Errors           *Errors `json:"errors"`
	// OutputFileID and ErrorFileID are set once the batch has ended, if the file has any lines.
	OutputFileID  *string           `json:"output_file_id"`
	ErrorFileID   *string           `json:"error_file_id"`
	CreatedAt     int64             `json:"created_at"`
	InProgressAt  *int64            `json:"in_progress_at"`
	ExpiresAt     int64             `json:"expires_at"` // the end of the completion window
	FinalizingAt  *int64            `json:"finalizing_at"`
	CompletedAt   *int64            `json:"completed_at"`
	FailedAt      *int64            `json:"failed_at"`
	ExpiredAt     *int64            `json:"expired_at"`
	CancellingAt  *int64            `json:"cancelling_at"`
	CancelledAt   *int64            `json:"cancelled_at"`
	RequestCounts Counts            `json:"request_counts"`
	Usage         Usage             `json:"usage"`
	Metadata      map[string]string `json:"metadata"`
	Aquifer       Details           `json:"aquifer"`
}

// Ended reports whether the batch's status is final.
func (b *Batch) Ended() bool { return b.Status != InProgress && b.Status != Cancelling }

// Counts counts the lines of a batch. A line is completed if it got a 2xx response.
type Counts struct {
	Total     int `json:"total"`
	Completed int `json:"completed"`
	Failed    int `json:"failed"`
}

// Usage is the sum of the tokens that a batch's responses report.
type Usage struct {
	InputTokens  int64 `json:"input_tokens"`
	OutputTokens int64 `json:"output_tokens"`
	TotalTokens  int64 `json:"total_tokens"`

	InputDetails  InputDetails  `json:"input_tokens_details"`
	OutputDetails OutputDetails `json:"output_tokens_details"`
}

// InputDetails counts a part of the input tokens.
type InputDetails struct {
	CachedTokens int64 `json:"cached_tokens"`
}

// OutputDetails counts a part of the output tokens.
type OutputDetails struct {
	ReasoningTokens int64 `json:"reasoning_tokens"`
}

// Details is what the node adds to OpenAI's batch object.
type Details struct {
	Route  string `json:"route"`
	UserID string `json:"user_id"`
	// Limit is the limit that delays the waiting lines, as in the bottleneck of GET /routes. RPS is the rate that it allows, or 0
	// if that is not known. DrainMS is the time until the API key's last queued line starts. They are set only while the batch runs.
	Limit   string  `json:"limit,omitempty"`
	RPS     float64 `json:"rps,omitzero"`
	DrainMS int64   `json:"drain_ms,omitzero"`
	// Waiting says why a running batch makes no progress, as when its target is unreachable.
	Waiting string `json:"waiting,omitempty"`
	// FailedResponses counts the completed lines whose 2xx response reports an error or holds no result.
	FailedResponses int `json:"failed_responses,omitzero"`
	// LastError describes the line that failed last. SameErrors counts the lines in a row that failed with its status or code.
	LastError  string `json:"last_error,omitempty"`
	SameErrors int    `json:"same_errors,omitzero"`
}

// Unreachable starts Details.Waiting if the node cannot connect to the target.
const Unreachable = "the target is unreachable"

// Errors lists why an input file is invalid.
type Errors struct {
	Object string      `json:"object"`
	Data   []LineError `json:"data"`
}

// LineError is a fault in an input file.
type LineError struct {
	Code    string `json:"code"`
	Line    int    `json:"line,omitzero"` // counted from 1; 0 if the fault concerns the whole file
	Message string `json:"message"`
	Param   string `json:"param,omitempty"`
}

func (e *LineError) Error() string { return e.Message }
