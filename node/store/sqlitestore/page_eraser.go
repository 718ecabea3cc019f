package sqlitestore

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// erasePages is how many pages of the trees one step of an eraser reads.
const erasePages = 64

// eraser overwrites the unused bytes of a database with zeros, in steps between which the database may change. It writes only the
// pages that have such bytes. See https://sqlite.org/fileformat2.html for the layout.
//
// The pragma secure_delete is not enough. SQLite can leave a copy of a row behind when it moves the row to rebalance a tree. A file
// may also have free pages that were written without the pragma, by an earlier version or on a full disk.
type eraser struct {
	// trunk is the position in the free list, counted from its end, because SQLite adds and takes pages at its start.
	trunk        int
	freeListDone bool
	page         int64 // the last page that was examined as part of a tree
	bytesRead    int64
	done         bool
}

// step erases the next pages. The caller must have begun a transaction.
func (e *eraser) step(db *database) error {
	if !e.freeListDone {
		return e.eraseFreePages(db)
	}
	pages, err := db.number(`PRAGMA page_count`)
	if err != nil {
		return err
	}
	autoVacuum, err := db.number(`PRAGMA auto_vacuum`)
	for last := min(e.page+erasePages, pages); err == nil && e.page < last; {
		e.page++
		err = e.erase(db, e.page, func(page []byte) { eraseUnusedInTree(page, pages, autoVacuum != 0) })
	}
	e.done = e.page >= pages
	return err
}

// eraseFreePages erases the leaves of the next trunk of the free list, and the trunk beyond its list of leaves.
func (e *eraser) eraseFreePages(db *database) error {
	trunks, err := db.freeListTrunks()
	if e.freeListDone = e.trunk >= len(trunks); err != nil || e.freeListDone {
		return err
	}
	var leaves []byte // four bytes each
	err = e.erase(db, trunks[len(trunks)-1-e.trunk], func(page []byte) {
		end := min(8+4*uint64(binary.BigEndian.Uint32(page[4:])), uint64(len(page)))
		leaves = page[8:end]
		clear(page[end:])
	})
	for ; err == nil && len(leaves) > 0; leaves = leaves[4:] {
		err = e.erase(db, int64(binary.BigEndian.Uint32(leaves)), func(page []byte) { clear(page) })
	}
	e.trunk++
	return err
}

// erase applies edit to a page, and writes the page if that has changed it.
func (e *eraser) erase(db *database, number int64, edit func(page []byte)) error {
	var old []byte
	if err := db.get([]any{&old}, `SELECT data FROM sqlite_dbpage WHERE pgno = ?`, number); err != nil {
		return err
	}
	e.bytesRead += int64(len(old))
	page := bytes.Clone(old)
	if edit(page); bytes.Equal(page, old) {
		return nil
	}
	return db.change(`UPDATE sqlite_dbpage SET data = ? WHERE pgno = ?`, page, number)
}

// freeListTrunks returns the trunk pages of the free list, in order.
func (db *database) freeListTrunks() (trunks []int64, err error) {
	const headerOffset = 32 // of the first trunk's number in page 1; each trunk starts with the number of the next
	seen := make(map[int64]bool)
	for page, offset := int64(1), 1+headerOffset; ; offset = 1 {
		var next [4]byte
		if err := db.get([]any{fixedBlob(next[:])}, `SELECT substr(data, ?, 4) FROM sqlite_dbpage WHERE pgno = ?`, offset, page); err != nil {
			return nil, err
		}
		if page = int64(binary.BigEndian.Uint32(next[:])); page == 0 {
			return trunks, nil
		}
		if seen[page] {
			return nil, fmt.Errorf("%w: the free list reaches page %d twice", store.ErrCorrupt, page)
		}
		trunks, seen[page] = append(trunks, page), true
	}
}

// eraseUnusedInTree clears the unallocated space and the free blocks of a b-tree page. It leaves any other page alone, and also
// page 1, which starts with the file's header. A file with auto_vacuum has pointer maps, which can look like interior pages, so only
// its leaves are erased.
func eraseUnusedInTree(page []byte, pageCount int64, hasPointerMaps bool) {
	headerSize := 8
	switch page[0] {
	case 0x0a, 0x0d: // leaves
	case 0x02, 0x05: // interior pages
		if hasPointerMaps {
			return
		}
		headerSize = 12
	default:
		return
	}
	if int64(binary.BigEndian.Uint32(page)) <= pageCount {
		return // overflow and trunk pages start with a page number, which can look like a type in a file of over 128 GB
	}
	field := func(offset int) int { return int(binary.BigEndian.Uint16(page[offset:])) }
	start, end := headerSize+2*field(3), field(5)
	if start > end || end > len(page) {
		return
	}
	clear(page[start:end])
	for block := field(1); block >= end && block+4 <= len(page); block = field(block) {
		if end = block + field(block+2); end < block+4 || end > len(page) {
			return
		}
		clear(page[block+4 : end])
	}
}
