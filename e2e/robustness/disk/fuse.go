package disk

import (
	"context"
	"fmt"
	"math"
	"os"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Mount shows the volume at its path, with an empty page cache.
func (v *Volume) Mount() error {
	if err := os.MkdirAll(v.Path, 0o755); err != nil {
		return err
	}
	// The library opens the device without O_CLOEXEC. A program that inherited it would hang when this process ends.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	options := fuse.MountOptions{DirectMountStrict: true, ExplicitDataCacheControl: true, DisableXAttrs: true, DisableReadDirPlus: true}
	cached := new(time.Hour)
	_, err := fs.Mount(v.Path, &node{volume: v, entry: v.root}, &fs.Options{MountOptions: options, EntryTimeout: cached, AttrTimeout: cached})
	if err != nil {
		return fmt.Errorf("mount a volume through /dev/fuse: %w", err)
	}
	return unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC)
}

// Unmount syncs nothing.
func (v *Volume) Unmount() error { return unix.Unmount(v.Path, unix.MNT_DETACH) }

// node answers the kernel's requests about one entry.
type node struct {
	fs.Inode
	volume *Volume
	entry  *entry
}

type handle struct{ flags uint32 }

const openFlags = fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH

func (e *entry) kind() uint32 {
	if e.isFolder() {
		return fuse.S_IFDIR
	}
	return fuse.S_IFREG
}

func (e *entry) describe(out *fuse.Attr) {
	// The kernel counts links down by itself, and takes a file with none for deleted.
	out.Mode, out.Nlink, out.Size = e.kind()|0o755, 2, uint64(len(e.written))
	out.SetTimes(&e.modified, &e.modified, &e.modified)
}

func (n *node) inode(ctx context.Context, e *entry, out *fuse.EntryOut) *fs.Inode {
	e.describe(&out.Attr)
	return n.NewInode(ctx, &node{volume: n.volume, entry: e}, fs.StableAttr{Mode: e.kind(), Ino: e.number})
}

func (n *node) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	defer n.volume.lock()()
	free := uint64(n.volume.freePages())
	*out = fuse.StatfsOut{Blocks: capacity / pageSize, Bfree: free, Bavail: free, Bsize: pageSize, Frsize: pageSize, NameLen: 255}
	return 0
}

func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	defer n.volume.lock()()
	n.entry.describe(&out.Attr)
	return 0
}

func (n *node) Setattr(_ context.Context, _ fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) (errno syscall.Errno) {
	defer n.volume.lock()()
	if size, isSet := in.GetSize(); isSet {
		errno = n.volume.resize(n.entry, int(size))
	}
	n.entry.describe(&out.Attr)
	return errno
}

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer n.volume.lock()()
	if child := n.entry.children[name]; child != nil {
		return n.inode(ctx, child, out), 0
	}
	return nil, syscall.ENOENT
}

func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	defer n.volume.lock()()
	var list []fuse.DirEntry
	for name, child := range n.entry.children {
		list = append(list, fuse.DirEntry{Name: name, Mode: child.kind(), Ino: child.number})
	}
	return fs.NewListDirStream(list), 0
}

func (n *node) add(ctx context.Context, name string, child *entry, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	newPages := 0
	if child.isFolder() {
		newPages = 1
	}
	if errno := n.volume.admit(newPages); errno != 0 {
		return nil, errno
	}
	n.volume.beforeRenaming(n.entry, n.entry)
	n.entry.children[name] = child
	return n.inode(ctx, child, out), 0
}

func (n *node) Mkdir(ctx context.Context, name string, _ uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer n.volume.lock()()
	return n.add(ctx, name, n.volume.newFolder(), out)
}

func (n *node) Create(ctx context.Context, name string, flags, _ uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	defer n.volume.lock()()
	inode, errno := n.add(ctx, name, n.volume.newFile(), out)
	return inode, &handle{flags}, openFlags, errno
}

func (n *node) Link(ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer n.volume.lock()()
	return n.add(ctx, name, target.(*node).entry, out)
}

// mayRemove returns the error of removing or replacing a name.
func (n *node) mayRemove(name string) syscall.Errno {
	if child := n.entry.children[name]; child != nil && len(child.children) > 0 {
		return syscall.ENOTEMPTY
	}
	return n.volume.admit(0)
}

func (n *node) Unlink(_ context.Context, name string) syscall.Errno {
	defer n.volume.lock()()
	if errno := n.mayRemove(name); errno != 0 {
		return errno
	}
	n.volume.beforeRenaming(n.entry, n.entry)
	delete(n.entry.children, name)
	return 0
}

func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno { return n.Unlink(ctx, name) }

func (n *node) Rename(_ context.Context, name string, parent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	defer n.volume.lock()()
	if flags&^unix.RENAME_NOREPLACE != 0 {
		return syscall.EINVAL
	}
	to := parent.(*node)
	if errno := to.mayRemove(newName); errno != 0 {
		return errno
	}
	n.volume.beforeRenaming(n.entry, to.entry)
	to.entry.children[newName] = n.entry.children[name]
	delete(n.entry.children, name)
	return 0
}

func (n *node) Open(_ context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	defer n.volume.lock()()
	if flags&syscall.O_ACCMODE != syscall.O_RDONLY && n.volume.suffers(ReadOnly) {
		return nil, 0, syscall.EROFS
	}
	return &handle{flags}, openFlags, 0
}

func (n *node) Read(_ context.Context, file fs.FileHandle, buffer []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	defer n.volume.lock()()
	if n.volume.suffers(Unreachable) {
		return nil, syscall.EIO
	}
	data := n.entry.read(int(offset), len(buffer))
	if file.(*handle).flags&syscall.O_DIRECT == 0 {
		// The cache now has this, and a later write stores its whole page.
		copy(span(n.entry.written, int(offset), len(data)), data)
	}
	return fuse.ReadResultData(data), 0
}

func (n *node) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	defer n.volume.lock()()
	owned := pages(len(n.entry.written))
	errno := n.volume.admit(pages(int(offset)+len(data)) - owned)
	if fits := owned*pageSize - int(offset); errno == syscall.ENOSPC && fits > 0 {
		data = data[:fits]
	} else if errno != 0 {
		return 0, errno
	}
	n.entry.write(data, int(offset))
	n.entry.modified = time.Now()
	return uint32(len(data)), 0
}

func (n *node) Allocate(_ context.Context, _ fs.FileHandle, offset, size uint64, mode uint32) syscall.Errno {
	defer n.volume.lock()()
	if mode != 0 {
		return syscall.EOPNOTSUPP
	}
	return n.volume.resize(n.entry, max(len(n.entry.written), int(offset+size)))
}

func (n *node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	dropped, errno := n.volume.sync(n.entry)
	// FUSE does not cache pages that were written in part. If this fails, the page is as if evicted.
	for page, data := range dropped {
		if len(data) > 0 {
			n.WriteCache(int64(page*pageSize), data)
		}
	}
	return errno
}
