package main

import (
	"math/rand"
	"slices"
	"syscall"
)

// A sector is written either completely or not at all.
const sectorBytes = 512

// inode is a file or directory, both as processes see it and as it is on the medium.
type inode struct {
	number uint64
	mode   uint32
	links  uint32

	data, durableData contents
	// The space that the file occupies. Only a hole at its end occupies none.
	allocatedBytes int
	// The changes that turn durableData into data, oldest first.
	changes []*dataChange

	entries, durableEntries map[string]*inode
}

// dataChange is a write of whole sectors at offset or, if data is nil, a change of the file's size to offset.
type dataChange struct {
	offset    int
	data      []byte
	isDurable bool
}

type contents []byte

// resize keeps the spare capacity zeroed. Unlike append, it does not touch new memory, which would stall the disk when
// a large file is preallocated.
func (c *contents) resize(size int) {
	if size > cap(*c) {
		*c = append(make([]byte, 0, max(size, 2*cap(*c))), *c...)
	}
	clear((*c)[min(size, len(*c)):])
	*c = (*c)[:size]
}

func (c *contents) apply(change *dataChange) {
	if end := change.offset + len(change.data); change.data == nil || end > len(*c) {
		c.resize(end)
	}
	copy((*c)[change.offset:], change.data)
}

func (n *inode) isDirectory() bool {
	return n.mode&syscall.S_IFMT == syscall.S_IFDIR
}

func (n *inode) write(offset int, data []byte) *dataChange {
	n.data.apply(&dataChange{offset: offset, data: data})
	start := offset / sectorBytes * sectorBytes
	end := min(len(n.data), (offset+len(data)+sectorBytes-1)/sectorBytes*sectorBytes)
	change := &dataChange{offset: start, data: slices.Clone(n.data[start:end])}
	n.changes = append(n.changes, change)
	return change
}

func wholeBlocks(bytes int) int {
	return (bytes + blockBytes - 1) / blockBytes * blockBytes
}

func (n *inode) resize(size int) {
	n.data.resize(size)
	n.changes = append(n.changes, &dataChange{offset: size})
}

// persist makes some of the file's changes durable.
func (n *inode) persist(changes []*dataChange) {
	for _, change := range changes {
		change.isDurable = true
	}
	count := 0
	for ; count < len(n.changes) && n.changes[count].isDurable; count++ {
		n.durableData.apply(n.changes[count])
	}
	n.changes = slices.Delete(n.changes, 0, count)
}

// survivingData returns the file's contents after a power loss, which each unsynced sector or change of size survives
// with the given probability.
func (n *inode) survivingData(random *rand.Rand, survival float64, loss *loss) contents {
	data := slices.Clone(n.durableData)
	for _, change := range n.changes {
		if change.isDurable || (change.data == nil && random.Float64() < survival) {
			data.apply(change)
			continue
		}
		for at := 0; at < len(change.data); at += sectorBytes {
			if random.Float64() >= survival {
				loss.LostSectors++
				continue
			}
			loss.KeptSectors++
			data.apply(&dataChange{offset: change.offset + at, data: change.data[at:min(at+sectorBytes, len(change.data))]})
		}
	}
	return data
}
