package disk

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// Condition is a fault that passes.
type Condition int

const (
	Full Condition = iota
	// FailingSyncs keeps the pages for the next sync.
	FailingSyncs
	// DroppingSyncs fails as ext4 does: the pages count as clean and stay in the cache, but never reach the disk.
	DroppingSyncs
	// Unreachable fails all changes, and the reads that miss the cache.
	Unreachable
	// ReadOnly fails all changes, as ext4 does after a failed write of its journal.
	ReadOnly
	// slow counts the syncs that Delay has hit.
	slow
)

// Delay makes each sync take this long, or until the result is called. That returns how many syncs were hit.
func (v *Volume) Delay(each time.Duration) (end func() int) {
	endCondition := v.Begin(slow)
	defer v.lock()()
	v.delays = append(v.delays, each)
	return func() int {
		hits := endCondition()
		defer v.lock()()
		at := slices.Index(v.delays, each)
		v.delays = slices.Delete(v.delays, at, at+1)
		return hits
	}
}

// Begin causes a condition. The result ends it, and returns how many calls it has hit.
func (v *Volume) Begin(condition Condition) (end func() int) {
	defer v.lock()()
	v.active[condition]++
	before := v.hits[condition]
	return func() int {
		defer v.lock()()
		v.active[condition]--
		return v.hits[condition] - before
	}
}

func (v *Volume) suffers(condition Condition) bool {
	if v.active[condition] > 0 {
		v.hits[condition]++
	}
	return v.active[condition] > 0
}

// IsSyncing returns whether a program waits for a sync.
func (v *Volume) IsSyncing() bool {
	defer v.lock()()
	return v.syncsUnderWay > 0
}

// LosePower returns the files that it has torn. The volume must not be mounted.
func (v *Volume) LosePower(fate Fate, random *rand.Rand) (torn []string) {
	defer v.lock()()
	for _, undo := range slices.Backward(v.journal[random.IntN(len(v.journal)+1):]) {
		undo()
	}
	v.journal = nil
	all := v.entries()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if all[name].losePower(fate, random) {
			torn = append(torn, name)
		}
	}
	return torn
}

// filesWithData returns the sorted paths of the wanted files that have more than zeros on the disk.
func (v *Volume) filesWithData(isWanted func(string) bool) (names []string) {
	for name, e := range v.entries() {
		if isWanted(name) && slices.ContainsFunc(e.stored, func(b byte) bool { return b != 0 }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// FlipBit changes one of the wanted files on the disk, but not in the cache. It returns the place, or "" without a file.
func (v *Volume) FlipBit(isWanted func(string) bool, random *rand.Rand) string {
	defer v.lock()()
	names := v.filesWithData(isWanted)
	if len(names) == 0 {
		return ""
	}
	name := names[random.IntN(len(names))]
	file := v.entries()[name]
	// Most of a database is unused, so this prefers the pages of the last commits, and bytes that are not zero.
	prefersRecent := len(file.recent) > 0 && random.IntN(3) > 0
	for attempt := 0; ; attempt++ {
		at := random.IntN(len(file.stored))
		if prefersRecent && attempt < pageSize {
			at = file.recent[random.IntN(len(file.recent))]*pageSize + random.IntN(pageSize)
		}
		if at < len(file.stored) && (file.stored[at] != 0 || random.IntN(100) == 0) {
			file.stored[at] ^= 1 << random.IntN(8)
			return fmt.Sprintf("byte %d of %d in %s", at, len(file.stored), name)
		}
	}
}

// ZeroEnd loses synced sectors at the end of the last wanted file. It returns the place, or "" without a file.
func (v *Volume) ZeroEnd(isWanted func(string) bool, random *rand.Rand) string {
	defer v.lock()()
	names := v.filesWithData(isWanted)
	if len(names) == 0 {
		return ""
	}
	name := names[len(names)-1]
	stored := v.entries()[name].stored
	from := (len(stored) - 1 - random.IntN(min(len(stored), 64<<10))) / sectorSize * sectorSize
	clear(stored[from:])
	return fmt.Sprintf("from byte %d of %d in %s", from, len(stored), name)
}
