package jobs_test

import (
	"context"
	"net"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// call sends a /proxy request and reads the whole response.
func call(s *fixture.Stage, edit ...func(*client.Submission)) fixture.Reply {
	s.T.Helper()
	return s.CallWith(fixture.CallOf(s.Submission(edit...)))
}

// onlyJob returns the node's only job.
func onlyJob(s *fixture.Stage) client.Job {
	s.T.Helper()
	var all []client.Job
	for j, err := range s.Node.Client().List(s.T.Context(), client.Query{}) {
		if err != nil {
			s.T.Fatal(err)
		}
		all = append(all, j)
	}
	if len(all) != 1 {
		s.T.Fatalf("%d jobs", len(all))
	}
	return all[0]
}

// caller is a client that uses a raw connection.
type caller struct {
	net.Conn
	s *fixture.Stage
}

// dial connects to a node and sends a /proxy request.
func dial(s *fixture.Stage, n *nodetest.Node, body string) caller {
	s.T.Helper()
	c, err := tryDial(s, n, body)
	if err != nil {
		s.T.Fatal(err)
	}
	return c
}

// tryDial is like dial but returns an error if the node is down.
func tryDial(s *fixture.Stage, n *nodetest.Node, body string) (caller, error) {
	c, err := s.Net.Machine("caller.test").Process().Dial(context.Background(), "tcp", n.Machine.Name()+":80")
	if err != nil {
		return caller{}, err
	}
	_, err = c.Write([]byte("POST /proxy HTTP/1.1\r\nHost: node\r\nContent-Length: " + strconv.Itoa(len(body)) + "\r\n\r\n" + body))
	return caller{c, s}, err
}
