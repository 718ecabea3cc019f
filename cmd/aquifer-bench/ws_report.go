package main

import (
	"fmt"
	"io"
)

// wsReport is the result of the ws command.
type wsReport struct {
	Machine machine    `json:"machine"`
	Results []wsResult `json:"results"` // the baseline first
	Checks  []check    `json:"checks"`
}

// wsResult is the figures of one proxy. CPU includes the proxy's Valkey; memory does not.
type wsResult struct {
	Proxy     string      `json:"proxy"`
	Idle      []wsIdle    `json:"idle"` // at a tenth of the sessions, and at all
	Rate      spread      `json:"messages_per_second"`
	Ratio     spread      `json:"to_baseline"`
	ToBare    spread      `json:"to_bare,omitzero"` // Ratio, if the baseline is the bare proxy
	CPUMicros spread      `json:"cpu_us_per_message"`
	Reconnect wsReconnect `json:"reconnect,omitzero"` // only if the proxy records
}

// wsIdle is the memory that each idle session adds to a proxy, and the CPU use of all of them.
type wsIdle struct {
	Sessions int     `json:"sessions"`
	RSS      float64 `json:"rss_bytes_per_session"`
	Live     float64 `json:"live_bytes_per_session"`
	Cores    float64 `json:"cores"`
}

// wsChecks compares each node with the baseline, which is the first result.
func wsChecks(results []wsResult) (list []check) {
	if results[0].Proxy == wsCentrifugo {
		return centrifugoChecks(results)
	}
	minRatio := map[string]float64{wsPebble: 0.4, wsValkey: 0.15, wsRoute: 0.9}
	bare := results[0]
	for _, r := range results[1:] {
		few, many := r.Idle[0], r.Idle[1]
		// With a handful of sessions, a process may not grow at all.
		if bare.Idle[1].RSS > 0 {
			list = append(list, atMost(r.Proxy, "RSS a session to the bare proxy's", many.RSS/bare.Idle[1].RSS, 1.2))
		}
		if few.RSS > 0 {
			list = append(list, atMost(r.Proxy, fmt.Sprintf("RSS a session at %d to %d sessions", many.Sessions, few.Sessions), many.RSS/few.RSS, 1))
		}
		list = append(list, atLeast(r.Proxy, "messages/s to the bare proxy's", r.Ratio.Median, minRatio[r.Proxy]))
	}
	return list
}

// centrifugoChecks has a goal only for the store that Centrifugo also uses.
func centrifugoChecks(results []wsResult) (list []check) {
	for _, r := range results {
		if r.Proxy == wsValkey {
			list = append(list, atLeast(r.Proxy, "messages/s to Centrifugo's", r.Ratio.Median, 1))
		}
	}
	return list
}

func (rep wsReport) write(w io.Writer) error {
	idle := table{head: []string{"proxy", "idle sessions", "RSS KB/session", "live KB/session", "idle cores"}}
	active := table{head: []string{"proxy", "messages/s", "(min-max)", "to " + rep.Results[0].Proxy, "CPU µs/message"}}
	reconnect := table{head: []string{"proxy", "sessions that reconnect", "seconds", "CPU seconds", "slowest live round trip"}}
	for _, r := range rep.Results {
		for _, m := range r.Idle {
			idle.add(r.Proxy, fmt.Sprint(m.Sessions), fmt.Sprintf("%.1f", m.RSS/1e3), fmt.Sprintf("%.1f", m.Live/1e3), fmt.Sprintf("%.4f", m.Cores))
		}
		active.add(r.Proxy, fmt.Sprintf("%.0f", r.Rate.Median), fmt.Sprintf("%.0f-%.0f", r.Rate.Min, r.Rate.Max),
			r.Ratio.withRange(), fmt.Sprintf("%.1f", r.CPUMicros.Median))
		if m := r.Reconnect; m.Sessions > 0 {
			reconnect.add(r.Proxy, fmt.Sprint(m.Sessions), m.Seconds.withRange(), fmt.Sprintf("%.2f", m.CPUSeconds.Median),
				fmt.Sprintf("%.2f s", m.BystanderSeconds))
		}
	}
	fmt.Fprintln(w, rep.Machine)
	return writeTables(w, idle, active, reconnect, checksTable("store", rep.Checks))
}
