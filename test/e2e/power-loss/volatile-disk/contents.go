package main

import "slices"

// A sector is written either completely or not at all.
const sectorBytes = 512

// contents is one version of a file. Sectors never change, so the versions share them with each other and with the
// writes. Copies would take much of the CPU time of a test with large writes.
type contents struct {
	size int
	// The bytes that a short sector lacks are zeros.
	sectors [][]byte
}

func (c *contents) clone() contents {
	return contents{c.size, slices.Clone(c.sectors)}
}

func (c *contents) resize(size int) {
	count := (size + sectorBytes - 1) / sectorBytes
	c.sectors = slices.Delete(c.sectors, min(count, len(c.sectors)), len(c.sectors))
	c.sectors = append(c.sectors, make([][]byte, count-len(c.sectors))...)
	if rest := size % sectorBytes; rest > 0 && len(c.sectors[count-1]) > rest {
		c.sectors[count-1] = c.sectors[count-1][:rest]
	}
	c.size = size
}

func (c *contents) apply(change *dataChange) {
	if end := change.offset + len(change.data); change.data == nil || end > c.size {
		c.resize(end)
	}
	index := change.offset / sectorBytes
	for sector := range slices.Chunk(change.data, sectorBytes) {
		if old := c.sectors[index]; len(old) > len(sector) {
			sector = slices.Concat(sector, old[len(sector):])
		}
		c.sectors[index] = sector
		index++
	}
}

// read copies the bytes at offset to buffer, and returns the part of it that lies within the file.
func (c *contents) read(buffer []byte, offset int) []byte {
	buffer = buffer[:max(0, min(len(buffer), c.size-offset))]
	clear(buffer)
	for at := 0; at < len(buffer); {
		sector, skipped := c.sectors[(offset+at)/sectorBytes], (offset+at)%sectorBytes
		copy(buffer[at:], sector[min(skipped, len(sector)):])
		at += sectorBytes - skipped
	}
	return buffer
}
