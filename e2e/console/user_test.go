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
