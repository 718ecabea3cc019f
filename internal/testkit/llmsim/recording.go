package llmsim

import (
	"slices"
	"time"
)

const (
	recordedTurns    = 30
	maxRecordedPause = time.Minute
)

// A Session is a recorded conversation of an agent, without its text. Lengths are in tokens.
type Session struct {
	System int            `json:"system"` // with the tools
	Turns  []RecordedTurn `json:"turns"`
}

// A RecordedTurn is a call of a Session.
type RecordedTurn struct {
	Pause    float64 `json:"pause"` // seconds since the previous response
	Prompt   int     `json:"prompt"`
	Repeated int     `json:"repeated"` // the prefix that the previous prompt had too
	Output   int     `json:"output"`
}

// Replay returns n agents that start within two minutes. Each plays sessions until it has made 30 calls, and pauses for at most a
// minute. There must be a session, and each must have a turn.
func (g *Generator) Replay(sessions []Session, n int) []Script {
	order, scripts := g.random.Perm(len(sessions)), make([]Script, n)
	var system []int
	next := 0
	for i := range scripts {
		for ; len(scripts[i]) < recordedTurns; next++ {
			s := sessions[order[next%len(order)]]
			shared := max(s.System, 0) * 3 / 4 / BlockTokens // a recording does not show what its sessions share
			system = g.extend(system, shared-len(system))
			scripts[i] = append(scripts[i], g.session(s, system[:shared])...)
		}
		scripts[i] = slices.Clip(scripts[i][:recordedTurns])
		scripts[i][0].Pause = time.Duration(g.between(0, 120_000)) * time.Millisecond
	}
	return scripts
}

func (g *Generator) session(s Session, system []int) (script Script) {
	history := system
	for _, t := range s.Turns {
		blocks := (t.Prompt + BlockTokens - 1) / BlockTokens
		kept := min(max(t.Repeated/BlockTokens, len(system)), len(history), blocks)
		history = g.extend(history[:kept], blocks-kept)
		script = append(script, Turn{
			Pause:  min(time.Duration(t.Pause*float64(time.Second)), maxRecordedPause),
			Blocks: history, SystemBlocks: min(len(system), blocks-1), InputTokens: t.Prompt, OutputTokens: max(t.Output, 1),
		})
	}
	return script
}
