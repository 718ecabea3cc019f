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

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

//go:embed import.lua
var importLua string

var importScript = valkey.NewLuaScript(commonLua + memoryLua + importLua)

// importPage is the most entries, and the most IDs, in one call of import.lua.
const importPage = 1000

// ErrExists is the error of Import for a session that has a transcript.
var ErrExists = errors.New("the session already has a transcript in Valkey")

// Import stores a transcript of another store with its cursors, atomically. The transcript must not change meanwhile.
// It is for nodes, and other programs cannot use it.
func (s *Store) Import(ctx context.Context, h *transcriptmove.Header, from transcript.Catalog) error {
	c := cipher{s.ring, h.Key}
	keys := s.keysOf(h.Key)
	parts := keys[1] + ":import-" + unsigned(h.Epoch)
	keys = append(keys, parts, parts+"-commands")
	session, err := c.seal(fieldSession, []byte(h.Session))
	if err != nil {
		return err
	}
	p := importProgress{Header: h, cipher: c, at: h.Oldest - 1, ids: h.IDs}
	for first, last := true, false; !last; first = false {
		ids := p.nextIDs()
		entries, err := p.nextEntries(ctx, from)
		var head []string
		last = p.at == h.Newest && len(p.ids) == 0
		if last && err == nil {
			head, err = p.headFields(s.cfg.Retention)
		}
		if err != nil {
			return err
		}
		args := slices.Concat([]string{
			strconv.FormatBool(first), strconv.Itoa(len(head)), strconv.Itoa(len(ids)), unsigned(h.Newest + 1 - h.Oldest),
			decimal(max(time.Until(h.Expires).Milliseconds(), 1)), s.keyIDs, session,
		}, head, ids, entries)
		existing, err := s.number(ctx, call{importScript, keys, args, 1})
		if err != nil {
			return fmt.Errorf("import transcript: %w", err)
		}
		if existing != 0 {
			return errors.Join(ErrExists, s.indexKey(ctx, h.Key)) // an earlier attempt may have stored it
		}
	}
	return s.indexKey(ctx, h.Key)
}

// importProgress is how far an Import has come.
type importProgress struct {
	*transcriptmove.Header
	cipher cipher
	at     uint64              // the number of the last entry that was read
	ids    []transcriptmove.ID // those that are left
	bytes  int64               // of the entries so far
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
		args = a.appendEntry(append(args, e.Cursor.String()), i)
		p.at = e.Cursor.Seq
		p.bytes += a.entryBytes(i)
	}
	return args, err
}

// headFields returns the fields of the head, as common.lua describes them. No server has its history, so the next entry
// jumps, as it would after a restart on the disk.
func (p *importProgress) headFields(r transcript.Retention) ([]string, error) {
	swap, err := p.cipher.swapArgs(p.Session, &transcript.Swap{New: p.Connections})
	epoch := unsigned(p.Epoch)
	fields := []string{
		"epoch", epoch, "newest", unsigned(p.Newest), "claimed", unsigned(p.FirstQueued - 1), "connections", swap[2],
		"run_epoch", epoch, "run_first", unsigned(p.Oldest - p.TrimmedCommands), "run_end", unsigned(p.Oldest),
		"bytes", decimal(p.bytes), "weighed", p.At(p.Newest).String(),
		"history_epoch", epoch, "history", "disk", "jumps", p.Jumps,
		"kept", "", "updated", decimal(p.Updated.UnixMilli()), "read", p.At(p.Read).String(),
	}
	if p.Chat {
		fields = append(fields, "chat", decimal(r.Chats.TTL.Milliseconds()))
	}
	if p.Tenant != 0 {
		fields = append(fields, "tenant", decimal(int64(p.Tenant)))
	}
	return fields, err
}
