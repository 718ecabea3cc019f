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

func TestUserPageDeletesTheUserAfterAConfirmation(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	ord[0].submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/first"})
	ams[0].submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/second"})
	p := openConsole(ord[0], "#/user?user_id=ada")
	p.see("/first", "/second")
	p.press(".heading .danger")
	p.see("Delete the user ada?", "The usage stays in the totals")
	p.press("dialog .danger")
	p.see("Deleted 2 jobs, 0 sessions", "No job, call or session.")
	ams[0].stop()
	ams[1].stop()
	p.press(".heading .danger")
	p.press("dialog .danger")
	p.see("it has not finished at region ams", "the deletion is stored for their return")
}
