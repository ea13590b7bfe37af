package main

import (
	"context"
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	blockBytes = 4096
	// FALLOC_FL_KEEP_SIZE, which allocates space after the end of a file.
	keepSize = 1
	// The free space that a disk without a limit reports.
	unlimitedFreeBytes = 4 << 30
)

// volumeBytes is the reported size of the volume.
var volumeBytes uint64

// node serves the kernel's requests for an inode.
type node struct {
	fs.Inode
	disk  *disk
	inode *inode
}

// handle is an open file.
type handle struct {
	// With O_DSYNC or O_SYNC, the kernel follows each write with a sync. That sync covers only the write.
	isSynchronous bool
	writes        []*dataChange
}

func newHandle(flags uint32) *handle {
	return &handle{isSynchronous: flags&syscall.O_DSYNC != 0}
}

func mount(d *disk, directory string) error {
	// All changes pass through the kernel, so its caches never become stale.
	timeout := time.Hour
	_, err := fs.Mount(directory, &node{disk: d, inode: d.tree.root}, &fs.Options{
		EntryTimeout: &timeout,
		AttrTimeout:  &timeout,
		MountOptions: fuse.MountOptions{DirectMountStrict: true, DisableXAttrs: true, ExplicitDataCacheControl: true},
	})
	return err
}

func lock() (unlock func()) {
	mutex.Lock()
	return mutex.Unlock
}

func (n *node) pathOf(name string) string {
	return path.Join(n.Path(n.Root()), name)
}

func attributesOf(n *inode) fuse.Attr {
	return fuse.Attr{Ino: n.number, Mode: n.mode, Nlink: n.links, Size: uint64(n.data.size), Blksize: blockBytes, Blocks: uint64(n.allocatedBytes / 512)}
}

func (n *node) child(ctx context.Context, target *inode, out *fuse.EntryOut) *fs.Inode {
	out.Attr = attributesOf(target)
	return n.NewInode(ctx, &node{disk: n.disk, inode: target}, fs.StableAttr{Mode: target.mode, Ino: target.number})
}

func (n *node) add(ctx context.Context, name string, target *inode, out *fuse.EntryOut) *fs.Inode {
	n.disk.tree.change(directoryChange{{n.inode, name}: target})
	n.disk.observe("create " + n.pathOf(name))
	return n.child(ctx, target, out)
}

func (n *node) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	defer lock()()
	free := uint64(n.disk.freeBytes() / blockBytes)
	out.Bsize, out.Frsize, out.NameLen = blockBytes, blockBytes, 255
	out.Blocks, out.Bfree, out.Bavail = volumeBytes/blockBytes, free, free
	return 0
}

func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	defer lock()()
	out.Attr = attributesOf(n.inode)
	return 0
}

func (n *node) Setattr(_ context.Context, _ fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	defer lock()()
	if mode, ok := in.GetMode(); ok {
		n.inode.mode = n.inode.mode&syscall.S_IFMT | mode
	}
	if size, ok := in.GetSize(); ok {
		if int(size) <= n.inode.data.size {
			n.inode.allocatedBytes = min(n.inode.allocatedBytes, wholeBlocks(int(size)))
		}
		n.inode.resize(int(size))
		n.disk.observe("resize " + n.pathOf(""))
	}
	out.Attr = attributesOf(n.inode)
	return 0
}

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer lock()()
	if target := n.inode.entries[name]; target != nil {
		return n.child(ctx, target, out), 0
	}
	return nil, syscall.ENOENT
}

func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer lock()()
	return n.add(ctx, name, n.disk.tree.newInode(syscall.S_IFDIR|mode), out), 0
}

func (n *node) Mknod(ctx context.Context, name string, mode, _ uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer lock()()
	return n.add(ctx, name, n.disk.tree.newInode(mode), out), 0
}

func (n *node) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	defer lock()()
	return n.add(ctx, name, n.disk.tree.newInode(syscall.S_IFREG|mode), out), newHandle(flags), fuse.FOPEN_KEEP_CACHE, 0
}

func (n *node) Link(ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer lock()()
	return n.add(ctx, name, target.(*node).inode, out), 0
}

func (n *node) Unlink(_ context.Context, name string) syscall.Errno {
	defer lock()()
	if len(n.inode.entries[name].entries) > 0 {
		return syscall.ENOTEMPTY
	}
	n.disk.tree.change(directoryChange{{n.inode, name}: nil})
	n.disk.observe("unlink " + n.pathOf(name))
	return 0
}

func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno {
	return n.Unlink(ctx, name)
}

func (n *node) Rename(_ context.Context, name string, parent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	defer lock()()
	to := parent.(*node)
	if flags != 0 {
		return syscall.EINVAL
	}
	if replaced := to.inode.entries[newName]; replaced != nil && len(replaced.entries) > 0 {
		return syscall.ENOTEMPTY
	}
	n.disk.tree.change(directoryChange{{n.inode, name}: nil, {to.inode, newName}: n.inode.entries[name]})
	n.disk.observe("rename " + to.pathOf(newName))
	return 0
}

func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	defer lock()()
	var entries []fuse.DirEntry
	for name, target := range n.inode.entries {
		entries = append(entries, fuse.DirEntry{Name: name, Mode: target.mode, Ino: target.number})
	}
	return fs.NewListDirStream(entries), 0
}

func (n *node) Open(_ context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return newHandle(flags), fuse.FOPEN_KEEP_CACHE, 0
}

func (n *node) Read(_ context.Context, _ fs.FileHandle, buffer []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	defer lock()()
	return fuse.ReadResultData(n.inode.data.read(buffer, int(offset))), 0
}

func (n *node) Write(_ context.Context, file fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	defer lock()()
	if !n.disk.allocate(n.inode, int(offset)+len(data)) {
		return 0, syscall.ENOSPC
	}
	change := n.inode.write(int(offset), data)
	if h := file.(*handle); h.isSynchronous {
		h.writes = append(h.writes, change)
	}
	n.disk.observe("write " + n.pathOf(""))
	return uint32(len(data)), 0
}

func (n *node) Allocate(_ context.Context, _ fs.FileHandle, offset, size uint64, mode uint32) syscall.Errno {
	defer lock()()
	if mode&^keepSize != 0 {
		return syscall.EOPNOTSUPP
	}
	if !n.disk.allocate(n.inode, int(offset+size)) {
		return syscall.ENOSPC
	}
	if mode == keepSize {
		return 0
	}
	n.inode.resize(max(n.inode.data.size, int(offset+size)))
	n.disk.observe("resize " + n.pathOf(""))
	return 0
}

// Fsync covers only the changes that were made before it began.
func (n *node) Fsync(_ context.Context, file fs.FileHandle, _ uint32) syscall.Errno {
	defer lock()()
	if n.inode.isDirectory() {
		changes := n.disk.tree.changesIn(n.inode)
		return n.disk.sync(n.pathOf("")+"/", func() {
			for _, change := range changes {
				n.disk.tree.persist(change)
			}
		})
	}
	changes := slices.Clone(n.inode.changes)
	if h := file.(*handle); len(h.writes) > 0 {
		changes, h.writes = h.writes, nil
	}
	return n.disk.sync(n.pathOf(""), func() { n.inode.persist(changes) })
}
