package runner

import (
	"bufio"
	"encoding/json/v2"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// hello starts a session. It follows the descriptors of the command's listener and, with --resume, of its file of responses.
type hello struct {
	User          string            // the command's X-Aqueduct-User-ID
	Secret        string            // the first segment of the path of each call
	ConsoleSecret string            // the same for the whole API. It differs from Secret, which SDKs write to their logs.
	VersionPaths  map[string]string // see plan.findVersionPaths
	MaxTokens     int64             // 0 for no limit
	Started       int64             // the startTime of aquifer run
	Config        string            // YAML
	APIKeys       environment       // the variables that Config names, which are never written to disk
	Origins       map[string]string // by route
	Unbound       string            // YAML that is only validated; see plan.checkUnbound
	UsedTokens    int64             // the part of MaxTokens that the command has used at earlier nodes
	Rejoined      bool              // the command has outlived a node
	Intercept     *interception     // nil without --intercept
	Batch         *batchOwner       // set by aquifer batch, whose second descriptor is its journal
}

// poll asks for a report.
type poll struct {
	Exited bool // ends the session, once the command's descendants have exited too
}

// report is the node's response to each message. It counts the calls of one command.
type report struct {
	Error    string // why the session did not start
	Warnings []string

	Waiting, InFlight        int
	Calls, Failed, Throttled int64
	WaitMS, DrainMS          int64
	Bottleneck               client.Bottleneck // of the API key and model with the longest DrainMS
	Tokens                   map[string]tokens // by model
	SideFailures             map[string]int64  // the failed requests that run no model, by method, path and status
	PassedHosts              []string          // that --intercept has not routed

	Replayed  int64
	HangUps   int64  // the part of Calls that ended without a response, and that an SDK may have retried
	KeepError string // why a response was not kept
	Finishing int    // calls of an exited command that run on, so that their responses are kept

	GaveUp      int64 // calls that the program abandoned while they waited, and that no retry has taken over
	PatienceMS  int64 // the longest that one of them waited
	UsedTokens  int64 // counted against --max-tokens, also at earlier nodes
	OverLimit   int64 // calls that --max-tokens has rejected
	CachesByURL bool  // a call came from a program that has the URL in the keys of its cache
	Descendant  int   // the ID of a process for which the session goes on after the command's exit, or 0
}

// tokens is the usage of one model.
type tokens struct {
	Input, CacheRead, Output int64 // Input omits CacheRead
	Unreported               int64 // the responses without usage
}

// conn carries lines of JSON between aquifer run and the node. Both are the same build, so the protocol has no versions.
type conn struct {
	*net.UnixConn
	lines *bufio.Reader
}

func newConn(c *net.UnixConn) *conn { return &conn{c, bufio.NewReader(c)} }

func (c *conn) send(message any) error {
	line, err := json.Marshal(message)
	if err == nil {
		_, err = c.Write(append(line, '\n'))
	}
	return err
}

func (c *conn) receive(message any) error {
	line, err := c.lines.ReadBytes('\n')
	if err != nil {
		return err
	}
	return json.Unmarshal(line, message)
}

// askTimeout limits the wait for a report. The first may take seconds, because the node reads the file of --resume.
const askTimeout = time.Minute

func (c *conn) ask(message any) (r report, err error) {
	if err = c.SetDeadline(time.Now().Add(askTimeout)); err != nil {
		return r, err
	}
	if err = c.send(message); err == nil {
		err = c.receive(&r)
	}
	return r, err
}

// sendFiles passes descriptors. It avoids File.Fd, which would put the listener into blocking mode for both processes.
func (c *conn) sendFiles(files []syscall.Conn) error {
	var fds []int
	for _, f := range files {
		raw, err := f.SyscallConn()
		if err == nil {
			err = raw.Control(func(fd uintptr) { fds = append(fds, int(fd)) }) // the caller keeps the files open
		}
		if err != nil {
			return err
		}
	}
	_, _, err := c.WriteMsgUnix([]byte{0}, syscall.UnixRights(fds...), nil)
	return err
}

// receiveFiles returns one or two files.
func (c *conn) receiveFiles() (files []*os.File, err error) {
	control := make([]byte, syscall.CmsgSpace(2*4))
	_, n, _, _, err := c.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseSocketControlMessage(control[:n])
	if err != nil || len(messages) != 1 {
		return nil, errors.Join(errors.New("no descriptors received"), err)
	}
	fds, err := syscall.ParseUnixRights(&messages[0])
	for _, fd := range fds {
		files = append(files, os.NewFile(uintptr(fd), "responses"))
	}
	return files, err
}
