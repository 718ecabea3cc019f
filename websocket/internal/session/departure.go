package session

import (
	"errors"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/bridge"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// The messages by which a site's page announces whether it would resume.
const (
	typeOpened  protocol.Type = "opened"
	typeLeaving protocol.Type = "leaving"
)

// unloadTime is how long after pagehide a page's last messages may arrive. Chromium keeps the connection of a page in its back/forward
// cache, although that page can never use it again.
const unloadTime = 3 * time.Second

// departure is what the end of a page's socket means. The browser's close code, 1001, cannot show that, because a proxy that
// reloads sends it too.
type departure int

const (
	// mayResume holds the backend's connection for the page.
	mayResume departure = iota
	// mayUnload follows beforeunload, which is Firefox's last event with an open socket. A download has that event too, so only
	// a browser's close frame is final.
	mayUnload
	// neverResumes follows pagehide, and precedes typeOpened if the page has promised that message.
	neverResumes
)

// updateDeparture applies a page's message, and reports whether it was one about its departure.
func (c *client) updateDeparture(e *protocol.Envelope) bool {
	switch {
	case e.Type == typeOpened:
		c.departure = mayResume
	case e.Type == typeLeaving && e.MessageID == "beforeunload":
		c.departure = mayUnload
	case e.Type == typeLeaving:
		if e.MessageID == "pagehide" && c.departure != neverResumes {
			time.AfterFunc(unloadTime, func() { c.lockAndDrop(c.site.clientEnded(nil, true)) })
		}
		c.departure = neverResumes
	default:
		return false
	}
	return true
}

// isFinal reports whether the page has gone for good, given the error that has ended its socket.
func (d departure) isFinal(err error) bool {
	closed, _ := errors.AsType[websocket.CloseError](err)
	byBrowser := closed.Code == websocket.StatusGoingAway && closed.Reason != bridge.ClientLost
	return d == neverResumes || d == mayUnload && byBrowser
}
