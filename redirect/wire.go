package redirect

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/wire/jobjson"
	"github.com/aquifer-fleet/aquifer/redirect/internal/tour"
)

const (
	// ServedByHeader names the region that served a redirected request.
	ServedByHeader = "X-Aquifer-Served-By-Region"
	// TargetResponseHeader marks a response of POST /proxy that is the target's own. With it, a status such as 404 or 500
	// is a result and not a node's rejection.
	TargetResponseHeader = "X-Aquifer-Target-Response"
	// HopOverhead is the most that a hop adds to the client's JSON, in bytes.
	HopOverhead = 2 << 10
)

// originField marks a body as a hop.
const originField = "origin_machine_id"

// hopFields are the fields that a hop adds to the client's JSON.
type hopFields struct {
	OriginMachineID string   `json:"origin_machine_id"`
	OriginRegion    string   `json:"origin_region"`
	VisitedRegions  []string `json:"visited_regions"`
	RerouteCount    int      `json:"reroute_count"`
	DirectOnly      bool     `json:"direct_only"`
}

// IsHop reports whether the JSON body of a job has the fields of a hop. The caller must check that a peer sent it.
func IsHop(body []byte) bool {
	if !bytes.Contains(body, []byte(originField)) {
		return false
	}
	var hop struct {
		Origin string `json:"origin_machine_id"`
	}
	return json.Unmarshal(withoutBOM(body), &hop, jsontext.AllowDuplicateNames(true)) == nil && hop.Origin != ""
}

func withoutBOM(body []byte) []byte { return bytes.TrimPrefix(body, []byte("\ufeff")) }

// StripHop returns a copy of a job's JSON body without the fields of a hop. The other values keep their bytes.
func StripHop(body []byte) ([]byte, error) {
	names := []string{originField, "origin_region", "visited_regions", "reroute_count", "direct_only"}
	return jobjson.Without(withoutBOM(body), func(name string, _ jsontext.Value) bool { return slices.Contains(names, name) })
}

// hopBody returns the client's JSON with the fields of a hop. Fields that this build does not know are kept.
func hopBody(body []byte, hop hopFields) ([]byte, error) {
	client, err := StripHop(body)
	if err != nil {
		return nil, err
	}
	added, err := json.Marshal(hop)
	if err != nil || string(client) == "{}" {
		return added, err
	}
	return slices.Concat(client[:len(client)-1], []byte{','}, added[1:]), nil
}

// rejection is the body of a node's error response.
type rejection struct {
	Error string `json:"error"`
	// Reason is set when a direct-only attempt failed and left no job.
	Reason        string `json:"reason"`
	MaybeExecuted bool   `json:"maybe_executed"`
	// Redirected is set when the region has itself sent the key to another region.
	Redirected bool `json:"redirected"`
}

func parseRejection(body []byte) (r rejection) {
	_ = json.Unmarshal(body, &r) // A body that is not ours says nothing.
	return r
}

// accepted reports whether the response to a hop shows that the region has the job.
func accepted(resp *http.Response) bool {
	return resp.StatusCode/100 == 2 || resp.Header.Get(TargetResponseHeader) != "" ||
		resp.Header.Get("X-Aqueduct-Durability") != "" || // The job is stored, although the response has failed.
		resp.StatusCode == http.StatusUnprocessableEntity // The key is there, with another payload.
}

// classify interprets a response that was not accepted. Only responses that prove that no job was stored let a tour move on.
func classify(resp *http.Response, r rejection) tour.Outcome {
	switch status := resp.StatusCode; {
	case resp.Header.Get("X-Aqueduct-Node-State") == "draining", resp.Header.Get("X-Aquifer-Cluster-Unsettled") != "",
		status == http.StatusUnauthorized:
		return tour.Unreachable
	case status < http.StatusInternalServerError, r.Reason != "" && !r.MaybeExecuted:
		return tour.Declined
	case status == http.StatusBadGateway && r.Error != "": // The node could not reach the tenant's owner.
		return tour.Declined
	case status == http.StatusBadGateway, status == http.StatusGatewayTimeout:
		return tour.Silent
	default:
		return tour.Claimed
	}
}
