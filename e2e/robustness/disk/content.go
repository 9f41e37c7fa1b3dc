package disk

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
)

const (
	pageSize    = 4096
	sectorSize  = 512
	recentPages = 6
)

// content is a file as programs have written it, and as the disk has it.
type content struct {
	written, stored []byte
	// The pages that the next sync stores.
	dirty map[int]bool
	// The pages that were stored last.
	recent []int
}

func resized(data []byte, size int) []byte {
	return append(data[:min(size, len(data))], make([]byte, max(0, size-len(data)))...)
}

func span(data []byte, from, length int) []byte {
	return data[min(from, len(data)):min(from+length, len(data))]
}

func pageOf(data []byte, page int) []byte { return span(data, page*pageSize, pageSize) }

func (c *content) dirtyPages() []int { return slices.Sorted(maps.Keys(c.dirty)) }

func (c *content) write(data []byte, offset int) {
	c.written = resized(c.written, max(len(c.written), offset+len(data)))
	copy(c.written[offset:], data)
	for page := offset / pageSize; page*pageSize < offset+len(data); page++ {
		c.dirty[page] = true
	}
}

// read answers a read that has missed the kernel's cache, so clean pages come from the disk.
func (c *content) read(offset, length int) []byte {
	var pages []byte
	for page := offset / pageSize; page*pageSize < min(offset+length, len(c.written)); page++ {
		source := c.stored
		if c.dirty[page] {
			source = c.written
		}
		pages = resized(append(pages, pageOf(source, page)...), len(pages)+len(pageOf(c.written, page)))
	}
	return span(pages, offset%pageSize, length)
}

func (c *content) sync() {
	c.stored = resized(c.stored, len(c.written))
	for _, page := range c.dirtyPages() {
		copy(pageOf(c.stored, page), pageOf(c.written, page))
		c.recent = append(c.recent, page)
	}
	c.recent = c.recent[max(0, len(c.recent)-recentPages):]
	clear(c.dirty)
}

// Fate is what a power cut leaves of the writes that were not synced.
type Fate int

const (
	Dropped Fate = iota
	// Scattered keeps some sectors, and the new length.
	Scattered
	// Shortened keeps the sectors up to some place, where a growing file ends.
	Shortened
	Kept
)

// losePower returns whether the file is torn: neither as at its last sync, nor as it was written.
func (c *content) losePower(fate Fate, random *rand.Rand) bool {
	before, size := bytes.Clone(c.stored), max(len(c.stored), len(c.written))
	var sectors []int
	for _, page := range c.dirtyPages() {
		for at := page * pageSize; at < min((page+1)*pageSize, len(c.written)); at += sectorSize {
			if !bytes.Equal(span(c.written, at, sectorSize), span(c.stored, at, sectorSize)) {
				sectors = append(sectors, at)
			}
		}
	}
	switch {
	case fate == Dropped || len(sectors) == 0:
		sectors, size = nil, len(before)
	case fate == Scattered:
		random.Shuffle(len(sectors), func(a, b int) { sectors[a], sectors[b] = sectors[b], sectors[a] })
		sectors = sectors[:random.IntN(len(sectors))]
	case fate == Shortened:
		count := random.IntN(len(sectors))
		sectors, size = sectors[:count], max(len(before), sectors[count])
	}
	c.stored = resized(c.stored, size)
	for _, at := range sectors {
		copy(span(c.stored, at, sectorSize), span(c.written, at, sectorSize))
	}
	isTorn := !bytes.Equal(c.stored, before) && !bytes.Equal(c.stored, c.written)
	c.written = bytes.Clone(c.stored)
	clear(c.dirty)
	return isTorn
}
