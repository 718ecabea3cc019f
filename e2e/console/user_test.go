package console_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestUserPageCoversTheFleetAndNamesWhatItLacks(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	ord[0].submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/first"})
	id := ams[0].submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/second"})
	p := openConsole(ord[0], "#/jobs/"+id)
	p.press(`a[href="#/user?user_id=ada"]`)
	p.waitFor(`/second.*ams.*first.*ord/s.test(document.querySelector("[data-key=Timeline]")?.innerText)`)
	p.inspect("user", "#/user?user_id=ada")
	p.visit("#/user?user_id=ada&at=2020-01-01T14:05")
	p.see("No job, call or session.")
	ams[0].stop()
	ams[1].stop()
	p.visit("#/user?user_id=ada")
	p.see("Not reached: region ams.", "/first")
}

func TestUserIsFoundByIDAndDeletedAfterACount(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	ord[0].submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/first"})
	ams[0].submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/second"})
	ams[0].submit(200, client.Submission{UserID: "ada", URL: "http://api.example.com/later", DelayMS: 3_600_000})
	ams[0].appendToChat(client.SessionName{ID: "chat-42", UserID: "ada"}, 1, 1)
	p := openConsole(ord[0], "#/users?user_id=ada")
	p.see("No calls today", "See this user's jobs and sessions")
	p.visit("#/websockets")
	p.see("only this region's sessions", "No sessions")
	p.focus("#find-user input")
	p.keys(" ada\r")
	p.see("User ada", "/later", "chat-42")
	p.press(".heading .danger")
	p.see("Delete the user ada?", "The usage stays in the totals")
	p.waitFor(`/Jobs and calls\s+202\s+Sessions\s+1\s+Batches in this region\s+0/.test(document.querySelector("dialog").innerText)`)
	p.inspect("delete-user", "#/user?user_id=ada")
	p.press("dialog .danger")
	p.see("Deleted 202 jobs, 1 session", "No job, call or session.")
	ams[0].stop()
	ams[1].stop()
	p.press(".heading .danger")
	p.see("The counts may be too low.", "region ams")
	p.press("dialog .danger")
	p.see("it has not finished at region ams", "the deletion is stored for their return")
}
