package main

import (
	"math/rand"
	"regexp"
	"sync"
	"syscall"
	"time"
)

// The fields of settings, survival and trigger are documented in ../volatile-disk.ts.
type settings struct {
	SyncMsMin, SyncMsMax int
	IgnoredSyncs         *regexp.Regexp
	StalledSyncs         *regexp.Regexp
	FreeBytes            *int
	// The space that files may occupy, if FreeBytes is set.
	capacityBytes int
}

type survival struct {
	Sectors, DirectoryChanges float64
	KeepsPower                bool
}

type trigger struct {
	At       *regexp.Regexp
	Counted  *regexp.Regexp
	Skip     int
	Survival survival
}

// mutex guards all disks and trees.
var mutex sync.Mutex

// changed wakes stalled syncs after a command.
var changed = sync.NewCond(&mutex)

// disk is one period with power.
type disk struct {
	settings
	tree    *tree
	random  *rand.Rand
	trigger *trigger
	// What has survived the power loss, or nil before it.
	survivor *tree
	// Closed when the processes that used the disk have been killed.
	abandoned chan struct{}
}

func (d *disk) configure(s settings) {
	d.settings = s
	if s.FreeBytes != nil {
		d.capacityBytes = d.tree.usedBytes() + *s.FreeBytes
	}
}

func (d *disk) freeBytes() int {
	if d.FreeBytes == nil {
		return unlimitedFreeBytes
	}
	return max(0, d.capacityBytes-d.tree.usedBytes())
}

// allocate reserves space for a file's contents up to the offset end. It returns false if the disk is too full.
func (d *disk) allocate(file *inode, end int) bool {
	needed := wholeBlocks(end) - file.allocatedBytes
	if needed > 0 && needed > d.freeBytes() {
		return false
	}
	file.allocatedBytes += max(0, needed)
	return true
}

// observe cuts the power if the trigger was waiting for this operation, such as "write member/snap/db".
func (d *disk) observe(operation string) {
	t := d.trigger
	if t == nil || !t.At.MatchString(operation) {
		return
	}
	if t.Counted != nil {
		t.At = t.Counted
	}
	if t.Skip--; t.Skip < 0 {
		d.cutPower(operation, t.Survival)
	}
}

func (d *disk) cutPower(operation string, odds survival) {
	if d.survivor != nil {
		return
	}
	var lost loss
	if odds.KeepsPower {
		d.survivor = d.tree
	} else {
		d.survivor, lost = d.tree.afterPowerLoss(d.random, odds)
	}
	report(map[string]any{"operation": operation, "counts": lost})
}

// sync calls persist after the disk's latency, during which it releases the mutex. No sync succeeds after a power loss.
func (d *disk) sync(path string, persist func()) syscall.Errno {
	d.observe("sync " + path)
	latency := time.Duration(d.SyncMsMin+d.random.Intn(d.SyncMsMax-d.SyncMsMin+1)) * time.Millisecond
	mutex.Unlock()
	time.Sleep(latency)
	mutex.Lock()
	for d.survivor == nil && d.StalledSyncs != nil && d.StalledSyncs.MatchString(path) {
		changed.Wait()
	}
	if d.survivor == nil && (d.IgnoredSyncs == nil || !d.IgnoredSyncs.MatchString(path)) {
		persist()
	}
	d.observe("synced " + path)
	if d.survivor == nil {
		return 0
	}
	mutex.Unlock()
	<-d.abandoned
	mutex.Lock()
	return syscall.EIO
}
