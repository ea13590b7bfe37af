// This program is an in-memory FUSE file system that can lose power. It guarantees only what POSIX does: a sync of a
// file makes its contents durable, and a sync of a directory its entries. Because it runs below the kernel, it also
// covers O_DIRECT, O_DSYNC, mapped files and raw system calls.
//
// It reads one JSON command per line, prints null when it has executed one, and prints an object when the power fails.
// At the end of its input, it unmounts the file system and exits.
//
// Usage: volatile-disk DIRECTORY SEED VOLUME_BYTES
package main

import (
	"encoding/json"
	"io"
	"log"
	"math/rand"
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

// command has exactly one field set.
type command struct {
	// Mounts what has survived, which also discards the kernel's page cache.
	PowerOn   bool
	Configure *settings
	Arm       *trigger
	Cut       *survival
}

func report(value any) {
	// A failure means that the test has exited, which also ends the input.
	_ = json.NewEncoder(os.Stdout).Encode(value)
}

func (d *disk) execute(c command) {
	mutex.Lock()
	defer mutex.Unlock()
	defer changed.Broadcast()
	switch {
	case c.Configure != nil:
		d.configure(*c.Configure)
	case c.Arm != nil:
		d.trigger = c.Arm
	case c.Cut != nil:
		d.cutPower("", *c.Cut)
	}
}

func serve(directory string, seed int64) error {
	defer syscall.Unmount(directory, syscall.MNT_DETACH)
	d := &disk{survivor: newTree()}
	for input := json.NewDecoder(os.Stdin); ; report(nil) {
		var c command
		if err := input.Decode(&c); err != nil {
			return err
		}
		if !c.PowerOn {
			d.execute(c)
			continue
		}
		if d.tree != nil {
			close(d.abandoned)
			if err := syscall.Unmount(directory, syscall.MNT_DETACH); err != nil {
				return err
			}
		}
		seed++
		d = &disk{settings: d.settings, tree: d.survivor, random: rand.New(rand.NewSource(seed)), abandoned: make(chan struct{})}
		if err := mount(d, directory); err != nil {
			return err
		}
	}
}

func main() {
	signal.Ignore(syscall.SIGPIPE)
	seed, err := strconv.ParseInt(os.Args[2], 10, 64)
	if err == nil {
		volumeBytes, err = strconv.ParseUint(os.Args[3], 10, 64)
	}
	if err == nil {
		err = serve(os.Args[1], seed)
	}
	if err != io.EOF {
		log.Fatal(err)
	}
}
