package valkeylog

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

//go:embed import.lua
var importLua string

var importScript = valkey.NewLuaScript(commonLua + memoryLua + trimLua + importLua)

// importPage is the most entries, and the most IDs, in one call of import.lua.
const importPage = 1000

// Import stores a transcript of another store as that of a session, atomically and with its cursors. The transcript must
// not change meanwhile. If the session has started again in Valkey, a new epoch gets the entries of both. A repeat adds
// nothing. Import is for nodes, and other programs cannot use it.
func (s *Store) Import(ctx context.Context, h *transcriptmove.Header, from transcript.Catalog, session string) error {
	key := h.Key
	if session != h.Session {
		key = transcript.KeyOf(session)
	}
	for epoch := h.Epoch; ; {
		p := importProgress{Header: h, session: session, cipher: cipher{s.ring, key}, epoch: epoch, at: h.Oldest - 1, ids: h.IDs}
		inTheWay, err := s.importParts(ctx, &p, from)
		if err != nil {
			return fmt.Errorf("import transcript: %w", err)
		}
		if inTheWay == 0 {
			return s.indexKey(ctx, key)
		}
		epoch = max(inTheWay+1, h.Epoch+1, uint64(time.Now().UnixMilli()))
	}
}

// importParts returns the epoch of a transcript in Valkey for which the import needs a higher one, or else 0.
func (s *Store) importParts(ctx context.Context, p *importProgress, from transcript.Catalog) (inTheWay uint64, _ error) {
	keys := s.keysOf(p.cipher.key)
	parts := keys[1] + ":import-" + unsigned(p.Epoch)
	keys = append(keys, parts, parts+"-commands")
	session, err := p.cipher.seal(fieldSession, []byte(p.session))
	if err != nil {
		return 0, err
	}
	for first, last := true, false; !last; first = false {
		ids := p.nextIDs()
		entries, err := p.nextEntries(ctx, from)
		var head []string
		last = p.at == p.Newest && len(p.ids) == 0
		if last && err == nil {
			head, err = p.headFields(s.cfg.Retention)
		}
		if err != nil {
			return 0, err
		}
		args := slices.Concat([]string{
			strconv.FormatBool(first), strconv.Itoa(len(head)), strconv.Itoa(len(ids)), unsigned(p.Newest + 1 - p.Oldest),
			decimal(max(time.Until(p.Expires).Milliseconds(), 1)), s.keyIDs, session,
			unsigned(p.Epoch), unsigned(p.Newest), unsigned(p.epoch), channelOf(keys[0]),
		}, head, ids, entries)
		switch result, err := s.number(ctx, call{importScript, keys, args, 1}); {
		case err != nil, result < 0:
			return 0, err
		case result > 0:
			return uint64(result), nil
		}
	}
	return 0, nil
}

// importProgress is how far an Import has come.
type importProgress struct {
	*transcriptmove.Header
	session string
	cipher  cipher
	epoch   uint64              // that the transcript gets
	at      uint64              // the number of the last entry that was read
	ids     []transcriptmove.ID // those that are left
	bytes   int64               // of the entries so far
}

func (p *importProgress) cursor(seq uint64) string {
	return protocol.Cursor{Epoch: p.epoch, Seq: seq}.String()
}

// nextIDs returns the scores and members of a part.
func (p *importProgress) nextIDs() (args []string) {
	n := min(len(p.ids), importPage)
	for _, id := range p.ids[:n] {
		score := int64(id.Seq)
		if !id.Settled {
			score = -score
		}
		args = append(args, decimal(score), id.Name)
	}
	p.ids = p.ids[n:]
	return args
}

// nextEntries returns the cursors and fields of a part.
func (p *importProgress) nextEntries(ctx context.Context, from transcript.Catalog) (args []string, _ error) {
	if p.at == p.Newest {
		return nil, nil
	}
	page, err := from.ReadKey(ctx, p.Key, p.At(p.at), importPage)
	if err == nil && len(page.Entries) == 0 {
		err = errors.New("the transcript has expired during its move")
	}
	a := pending{Entries: page.Entries, payloads: make([]string, len(page.Entries))}
	for i := 0; i < len(a.Entries) && err == nil; i++ {
		e := &a.Entries[i]
		a.payloads[i], err = p.cipher.seal(payloadField(e), e.Payload)
		args = a.appendEntry(append(args, p.cursor(e.Cursor.Seq)), i)
		p.at = e.Cursor.Seq
		p.bytes += a.entryBytes(i)
	}
	return args, err
}

// headFields returns the fields of the head, as common.lua describes them. No server has its history, so the next entry
// jumps, as it would after a restart on the disk.
func (p *importProgress) headFields(r transcript.Retention) ([]string, error) {
	swap, err := p.cipher.swapArgs(p.session, &transcript.Swap{New: p.Connections})
	epoch := unsigned(p.epoch)
	fields := []string{
		"epoch", epoch, "newest", unsigned(p.Newest), "claimed", unsigned(p.FirstQueued - 1), "connections", swap[2],
		"run_epoch", epoch, "run_first", unsigned(p.Oldest - p.TrimmedCommands), "run_end", unsigned(p.Oldest),
		"bytes", decimal(p.bytes), "weighed", p.cursor(p.Newest),
		"history_epoch", epoch, "history", "disk", "jumps", p.Jumps,
		"kept", "", "updated", decimal(p.Updated.UnixMilli()), "read", p.cursor(p.Read),
		"imported", p.At(p.Newest).String(), "live", p.Live,
	}
	if p.Chat {
		fields = append(fields, "chat", decimal(r.Chats.TTL.Milliseconds()))
	}
	if p.Tenant != 0 {
		fields = append(fields, "tenant", decimal(int64(p.Tenant)))
	}
	return fields, err
}
