package main

import (
	"maps"
	"math/rand"
	"slices"
	"syscall"
)

// tree is the contents of a disk between two power losses.
type tree struct {
	root   *inode
	inodes uint64
	// The unsynced directory changes, oldest first.
	changes []*directoryChange
}

type location struct {
	directory *inode
	name      string
}

// directoryChange sets directory entries atomically. A nil inode removes the entry.
type directoryChange map[location]*inode

// loss counts what a power loss did to the unsynced changes.
type loss struct {
	LostSectors          int `json:"lostSectors"`
	KeptSectors          int `json:"keptSectors"`
	LostDirectoryChanges int `json:"lostDirectoryChanges"`
}

func newTree() *tree {
	t := &tree{}
	t.root = t.newInode(syscall.S_IFDIR | 0o700)
	t.root.links = 1
	return t
}

func (t *tree) newInode(mode uint32) *inode {
	t.inodes++
	return &inode{number: t.inodes, mode: mode, entries: map[string]*inode{}, durableEntries: map[string]*inode{}}
}

// usedBytes returns the space that the files with a name occupy.
func (t *tree) usedBytes() (bytes int) {
	seen := map[*inode]bool{}
	for pending := []*inode{t.root}; len(pending) > 0; pending = pending[1:] {
		if n := pending[0]; !seen[n] {
			seen[n] = true
			bytes += n.allocatedBytes
			pending = slices.AppendSeq(pending, maps.Values(n.entries))
		}
	}
	return bytes
}

func setEntry(entries map[string]*inode, name string, target *inode) {
	if target == nil {
		delete(entries, name)
	} else {
		entries[name] = target
	}
}

func (t *tree) change(change directoryChange) {
	for at, target := range change {
		if previous := at.directory.entries[at.name]; previous != nil {
			previous.links--
		}
		if target != nil {
			target.links++
		}
		setEntry(at.directory.entries, at.name, target)
	}
	t.changes = append(t.changes, &change)
}

// changesIn returns the unsynced changes of a directory.
func (t *tree) changesIn(directory *inode) (changes []*directoryChange) {
	for _, change := range t.changes {
		for at := range *change {
			if at.directory == directory {
				changes = append(changes, change)
			}
		}
	}
	return changes
}

// persist makes a change durable, after all earlier changes of the same names. Other changes are not ordered.
func (t *tree) persist(change *directoryChange) {
	index := slices.Index(t.changes, change)
	if index < 0 {
		return
	}
	t.changes = slices.Delete(t.changes, index, index+1)
	for _, earlier := range slices.Clone(t.changes[:index]) {
		for at := range *change {
			if _, overlaps := (*earlier)[at]; overlaps {
				t.persist(earlier)
			}
		}
	}
	for at, target := range *change {
		setEntry(at.directory.durableEntries, at.name, target)
	}
}

// afterPowerLoss returns a new tree with everything that was synced, and a random part of what was not.
func (t *tree) afterPowerLoss(random *rand.Rand, odds survival) (*tree, loss) {
	for _, change := range slices.Clone(t.changes) {
		if random.Float64() < odds.DirectoryChanges {
			t.persist(change)
		}
	}
	next, lost := newTree(), loss{LostDirectoryChanges: len(t.changes)}
	copies := map[*inode]*inode{}
	var fill func(from, to *inode)
	fill = func(from, to *inode) {
		to.data = from.survivingData(random, odds.Sectors, &lost)
		to.allocatedBytes = min(from.allocatedBytes, wholeBlocks(to.data.size))
		for _, name := range slices.Sorted(maps.Keys(from.durableEntries)) {
			child := from.durableEntries[name]
			if copies[child] == nil {
				copies[child] = next.newInode(child.mode)
				fill(child, copies[child])
			}
			copies[child].links++
			to.entries[name] = copies[child]
		}
		to.durableData, to.durableEntries = to.data.clone(), maps.Clone(to.entries)
	}
	fill(t.root, next.root)
	return next, lost
}
