package llmsim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// A Script is the calls of one client, which makes them one at a time. A workload is a list of scripts that start together.
type Script []Turn

// A Turn is a call to an Engine. Its prompt is a list of block IDs, and equal IDs stand for equal text.
type Turn struct {
	Pause        time.Duration // after the previous call has ended
	Blocks       []int
	SystemBlocks int // the leading blocks that form the system message
	InputTokens  int // the last block is cut to fit
	OutputTokens int
	MaxTokens    int  // 0 means 4,096
	OmitUsage    bool // a stream does not ask for its usage
	// RealModel replaces EngineModel. A real server then generates exactly MaxTokens.
	RealModel string
}

// Request returns the path and the body of a chat completion, or else of a completion. Each block after the system message is a
// message, and a last one asks for the output's length.
func (t Turn) Request(chat, stream bool) (path string, body []byte) {
	const blockBytes = BlockTokens * BytesPerToken
	path, body = "/v1/completions", make([]byte, 0, len(t.Blocks)*(blockBytes+40)+300)
	body = fmt.Appendf(body, `{"model":%q,"max_tokens":%d,`, cmp.Or(t.RealModel, EngineModel), cmp.Or(t.MaxTokens, 4096))
	if t.RealModel != "" {
		body = append(body, `"ignore_eos":true,`...)
	}
	if stream {
		body = append(body, `"stream":true,`...)
	}
	if stream && !t.OmitUsage {
		body = append(body, `"stream_options":{"include_usage":true},`...)
	}
	opening, end := `"prompt":"`, `"}`
	if chat {
		path, opening, end = "/v1/chat/completions", `"messages":[{"role":"system","content":"`, `"}]}`
	}
	if chat && t.SystemBlocks == 0 {
		opening = `"messages":[{"role":"user","content":"`
	}
	body = append(body, opening...)
	startMessage := func(role string) {
		if chat {
			body = append(body, `"},{"role":"`+role+`","content":"`...)
		}
	}
	for i, id := range t.Blocks {
		if i > 0 && i >= t.SystemBlocks {
			startMessage([]string{"user", "assistant"}[(i-t.SystemBlocks)%2])
		}
		phrase := phraseOf(id)
		size := min(max(t.InputTokens*BytesPerToken-i*blockBytes, 0), blockBytes)
		body = append(body, strings.Repeat(phrase, blockBytes/len(phrase))[:size]...)
	}
	startMessage("user")
	return path, append(body, AskForTokens(t.OutputTokens)+end...)
}

// phraseOf returns the text that a block repeats. Each of its 16 words is one token for a real tokenizer too.
func phraseOf(id int) string {
	const words = " the and for you are not but can all one has was our out new use"
	var phrase strings.Builder
	random := rand.New(rand.NewPCG(uint64(id), 0))
	for range 16 {
		at := random.IntN(len(words)/BytesPerToken) * BytesPerToken
		phrase.WriteString(words[at : at+BytesPerToken])
	}
	return phrase.String()
}

// A Generator makes workloads. They have no block in common with each other, or with a trace, whose IDs are not negative.
type Generator struct {
	random *rand.Rand
	lastID int
}

// NewGenerator returns a Generator whose workloads depend only on seed.
func NewGenerator(seed uint64) *Generator {
	return &Generator{random: rand.New(rand.NewPCG(seed, seed))}
}

// StartAt makes the generator's blocks follow the given number of others, so that a real server has not cached them in an earlier run.
func (g *Generator) StartAt(blocks int) { g.lastID = -blocks }

// extend returns a copy of prefix with n new blocks.
func (g *Generator) extend(prefix []int, n int) []int {
	blocks := slices.Clone(prefix)
	for range n {
		g.lastID--
		blocks = append(blocks, g.lastID)
	}
	return blocks
}

func (g *Generator) between(low, high int) int { return low + g.random.IntN(high-low+1) }

func (g *Generator) exponential(mean time.Duration) time.Duration {
	return time.Duration(g.random.ExpFloat64() * float64(mean))
}

// Agents returns n coding agents that start within 30 s, and solve two tasks each. A task has one of three system prompts of 6,000 to
// 10,000 tokens, and 12 to 35 turns. Each turn adds a tool's result of 500 to 2,500 tokens to the conversation.
func (g *Generator) Agents(n int) []Script {
	systems := [][]int{g.extend(nil, 12), g.extend(nil, 16), g.extend(nil, 20)}
	scripts := make([]Script, n)
	for i := range scripts {
		scripts[i] = append(g.task(systems[g.random.IntN(3)]), g.task(systems[g.random.IntN(3)])...)
		scripts[i][0].Pause = time.Duration(g.between(0, 30_000)) * time.Millisecond
	}
	return scripts
}

// ShortTasks returns n agents with one task of eight turns, for a quick test of real servers. A prompt has about the given tokens on
// average, and grows by one block in each turn.
func (g *Generator) ShortTasks(n, tokens int) []Script {
	system, scripts := g.extend(nil, 1), make([]Script, n)
	for i := range scripts {
		history := g.extend(system, max(tokens/BlockTokens-5, 1))
		for range 8 {
			history = g.extend(history, 1)
			scripts[i] = append(scripts[i], Turn{
				Pause: g.exponential(time.Second), Blocks: history, SystemBlocks: 1, OutputTokens: 32,
				InputTokens: len(history) * BlockTokens,
			})
		}
	}
	return scripts
}

func (g *Generator) task(system []int) Script {
	script, history := make(Script, g.between(12, 35)), system
	for i := range script {
		history = g.extend(history, g.between(1, 5))
		script[i] = Turn{
			Pause:  200*time.Millisecond + g.exponential(1500*time.Millisecond), // the tool runs
			Blocks: history, SystemBlocks: len(system), InputTokens: len(history) * BlockTokens, OutputTokens: g.between(40, 259),
		}
	}
	return script
}

// Documents returns questions that arrive at random for span. Each has one of 200 documents of 6,000 to 18,000 tokens in its system
// message, after instructions that all share. The documents' popularity follows Zipf's law.
func (g *Generator) Documents(perSecond float64, span time.Duration) (scripts []Script) {
	instructions := g.extend(nil, 1)
	var documents [200][]int
	for i := range documents {
		documents[i] = g.extend(instructions, g.between(12, 35))
	}
	popularity := rand.NewZipf(g.random, 1.05, 20, uint64(len(documents)-1))
	for at := time.Duration(0); at < span; at += g.exponential(time.Duration(float64(time.Second) / perSecond)) {
		document := documents[popularity.Uint64()]
		scripts = append(scripts, Script{{
			Pause: at, Blocks: g.extend(document, 1), SystemBlocks: len(document),
			InputTokens: len(document)*BlockTokens + 300, OutputTokens: g.between(50, 349),
		}})
	}
	return scripts
}

// Chat returns a light user's questions: a new one of 1,000 tokens every 10 s of span, except in its first tenth.
func (g *Generator) Chat(span time.Duration) (scripts []Script) {
	for at := span / 10; at < span; at += 10 * time.Second {
		scripts = append(scripts, Script{{Pause: at, Blocks: g.extend(nil, 2), InputTokens: 1000, OutputTokens: 100}})
	}
	return scripts
}
