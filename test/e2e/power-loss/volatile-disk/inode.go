package main

import (
	"math/rand"
	"slices"
	"syscall"
)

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

func (n *inode) isDirectory() bool {
	return n.mode&syscall.S_IFMT == syscall.S_IFDIR
}

func (n *inode) write(offset int, data []byte) *dataChange {
	start := offset / sectorBytes * sectorBytes
	end := min(max(n.data.size, offset+len(data)), (offset+len(data)+sectorBytes-1)/sectorBytes*sectorBytes)
	change := &dataChange{offset: start, data: make([]byte, end-start)}
	n.data.read(change.data, start)
	copy(change.data[offset-start:], data)
	n.data.apply(change)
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
	data := n.durableData.clone()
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
