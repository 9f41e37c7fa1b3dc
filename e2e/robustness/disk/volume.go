// Package disk is a file system, served through FUSE, that knows which writes were synced and can fail as disks do.
package disk

import (
	"bytes"
	"maps"
	"path"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// The scheduler keeps a twentieth of its volume as log, so it purges entries early on a small one.
	capacity  = 64 << 20
	usualSync = 2 * time.Millisecond
)

// entry is a file, or a folder if it has children.
type entry struct {
	content
	children map[string]*entry
	number   uint64
	modified time.Time
	// Its creation or truncation is in the journal, which its next sync therefore commits.
	isInJournal bool
}

// Volume is the disk of one replica.
type Volume struct {
	Path string

	mutex      sync.Mutex
	root       *entry
	lastNumber uint64
	// Undoes the changes of names and the truncations that are not durable yet. As in ext4, they become so in order.
	journal []func()
	// For each condition, how many faults cause it now, and how many calls it has hit.
	active, hits  map[Condition]int
	syncsUnderWay int
	// How long a sync takes by each of the faults that delay it now.
	delays []time.Duration
}

// New returns an empty volume that is not mounted yet.
func New(path string) *Volume {
	v := &Volume{Path: path, active: map[Condition]int{}, hits: map[Condition]int{}}
	v.root = v.newFolder()
	return v
}

func (v *Volume) lock() (unlock func()) {
	v.mutex.Lock()
	return v.mutex.Unlock
}

func (v *Volume) newFile() *entry {
	v.lastNumber++
	return &entry{content: content{dirty: map[int]bool{}}, number: v.lastNumber, modified: time.Now(), isInJournal: true}
}

func (v *Volume) newFolder() *entry {
	folder := v.newFile()
	folder.children = map[string]*entry{}
	return folder
}

func (e *entry) isFolder() bool { return e.children != nil }

// entries returns all files and folders by their paths.
func (v *Volume) entries() map[string]*entry {
	all := map[string]*entry{}
	var visit func(string, *entry)
	visit = func(prefix string, folder *entry) {
		for name, child := range folder.children {
			all[path.Join(prefix, name)] = child
			visit(path.Join(prefix, name), child)
		}
	}
	visit("", v.root)
	return all
}

func pages(size int) int { return (size + pageSize - 1) / pageSize }

func (v *Volume) freePages() int {
	if v.suffers(Full) {
		return 0
	}
	free, counted := pages(capacity), map[*entry]bool{}
	for _, e := range v.entries() {
		if !counted[e] {
			free, counted[e] = free-pages(len(e.written)), true
		}
	}
	return max(0, free)
}

// admit returns the error of a change that needs so many new pages.
func (v *Volume) admit(newPages int) syscall.Errno {
	switch {
	case v.suffers(Unreachable):
		return syscall.EIO
	case v.suffers(ReadOnly):
		return syscall.EROFS
	case newPages > 0 && newPages > v.freePages():
		return syscall.ENOSPC
	}
	return 0
}

// beforeRenaming notes the names in two folders, which then change in one step.
func (v *Volume) beforeRenaming(a, b *entry) {
	inA, inB := maps.Clone(a.children), maps.Clone(b.children)
	v.journal = append(v.journal, func() { a.children, b.children = inA, inB })
}

func (v *Volume) resize(file *entry, size int) syscall.Errno {
	if errno := v.admit(pages(size) - pages(len(file.written))); errno != 0 {
		return errno
	}
	if before := file.stored; size < len(before) {
		v.journal = append(v.journal, func() { file.stored, file.dirty = before, map[int]bool{} })
		file.stored, file.isInJournal = bytes.Clone(before[:size]), true
	}
	file.written, file.modified = resized(file.written, size), time.Now()
	return 0
}

// awaitDisk takes the time of a sync.
func (v *Volume) awaitDisk() {
	defer v.lock()()
	v.suffers(slow)
	v.syncsUnderWay++
	for began := time.Now(); ; {
		left := slices.Max(append([]time.Duration{usualSync}, v.delays...)) - time.Since(began)
		if left <= 0 {
			break
		}
		v.mutex.Unlock()
		time.Sleep(min(left, 50*time.Millisecond))
		v.mutex.Lock()
	}
	v.syncsUnderWay--
}

// sync returns the pages that it has given up, by their numbers.
func (v *Volume) sync(e *entry) (map[int][]byte, syscall.Errno) {
	v.awaitDisk()
	defer v.lock()()
	if v.suffers(Unreachable) || v.suffers(FailingSyncs) {
		return nil, syscall.EIO
	}
	if v.suffers(ReadOnly) {
		return nil, syscall.EROFS
	}
	if v.suffers(DroppingSyncs) {
		dropped := map[int][]byte{}
		for page := range e.dirty {
			dropped[page] = bytes.Clone(pageOf(e.written, page))
		}
		clear(e.dirty)
		return dropped, syscall.EIO
	}
	if e.isFolder() || e.isInJournal || len(e.written) != len(e.stored) {
		v.journal, e.isInJournal = nil, false
	}
	e.sync()
	return nil, 0
}
