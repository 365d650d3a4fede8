package cache

import (
	"archive/tar"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

// tree models an image's files by the rules of the OCI layer specification.
type tree map[string]inode

type inode struct {
	mode    fs.FileMode
	uid     int
	content string
	links   int // a regular file's link count within its layer
}

// change edits a directory at random, and returns the tar entries of a layer that makes the same edits.
func (files tree) change(r *rand.Rand, dir string) (layer []tar.Header) {
	removeAll := func(prefix string) {
		maps.DeleteFunc(files, func(path string, _ inode) bool { return strings.HasPrefix(path, prefix) })
	}
	for _, name := range []string{"a", "b", "c", "d"} {
		h := tar.Header{Name: dir + name, Mode: r.Int64N(0o1000), Uid: r.IntN(65536)}
		old, exists := files[h.Name]
		n := inode{mode: fs.FileMode(h.Mode), uid: h.Uid}
		switch choice := r.IntN(14); {
		case choice == 0 && exists:
			removeAll(h.Name + "/")
			delete(files, h.Name)
			layer = append(layer, tar.Header{Name: dir + ".wh." + name})
		case choice == 1:
			removeAll(h.Name + "/")
			h.Typeflag = tar.TypeSymlink
			h.Linkname = []string{"a", "/b", ".."}[r.IntN(3)]
			files[h.Name] = inode{fs.ModeSymlink | 0o777, h.Uid, h.Linkname, 0}
			layer = append(layer, h)
		case choice == 2:
			removeAll(h.Name + "/")
			link := tar.Header{Name: h.Name + "-link", Typeflag: tar.TypeLink, Linkname: h.Name, Mode: h.Mode, Uid: h.Uid}
			h.Size = r.Int64N(20)
			n.content = strings.Repeat("x", int(h.Size))
			n.links = 2
			files[h.Name] = n
			files[link.Name] = n
			layer = append(layer, h, link)
		case choice < 8 && strings.Count(dir, "/") < 3:
			h.Typeflag = tar.TypeDir
			n.mode = n.mode | fs.ModeDir
			files[h.Name] = n
			layer = append(layer, h)
			if choice == 3 && old.mode.IsDir() {
				removeAll(h.Name + "/")
				layer = append(layer, tar.Header{Name: h.Name + "/.wh..wh..opq"})
			}
			layer = append(layer, files.change(r, h.Name+"/")...)
		}
	}
	return layer
}

func readTree(t *testing.T, root string) tree {
	found := make(tree)
	must(t, fs.WalkDir(os.DirFS(root), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		info, err := e.Info()
		must(t, err)
		stat := info.Sys().(*syscall.Stat_t)
		n := inode{mode: info.Mode(), uid: int(stat.Uid)}
		n.content, _ = os.Readlink(filepath.Join(root, path))
		if n.mode.IsRegular() {
			data, err := os.ReadFile(filepath.Join(root, path))
			must(t, err)
			n.content = string(data)
			n.links = int(stat.Nlink)
		}
		found[path] = n
		return nil
	}))
	return found
}

func TestLayer_GeneratedStacksMatchTheModel(t *testing.T) {
	c := openAsRoot(t, 0)
	mountPoint := t.TempDir()
	runtime.LockOSThread() // the thread and its mounts end with the test
	must(t, syscall.Unshare(syscall.CLONE_NEWNS))
	must(t, syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	for seed, depth := range []int{5, 10, 60} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		files := make(tree)
		var layers []string
		var want []tree
		for i := range depth {
			compress := []func(string) string{gzipped, zstdCompressed, strings.Clone}[i%3]
			distinct := tar.Header{Name: "./", Uid: i} // makes each layer unique, because overlayfs refuses the same lower directory twice
			layers = append(layers, compress(tarOf(t, append(files.change(r, ""), distinct)...)))
			want = append(want, maps.Clone(files))
		}
		lease := leaseImage(t, c, newImage(layers...))
		lower := t.TempDir()
		must(t, os.Chdir(t.TempDir())) // affects only this thread; shortens the paths, since mount options are limited to a page
		for i := range layers {
			must(t, os.Symlink(layerDir(t, lease, i), fmt.Sprint(i)))
			lower = fmt.Sprint(i, ":", lower)
			must(t, syscall.Mount("overlay", mountPoint, "overlay", syscall.MS_RDONLY, "lowerdir="+lower))
			got := readTree(t, mountPoint)
			must(t, syscall.Unmount(mountPoint, syscall.MNT_DETACH))
			if !maps.Equal(got, want[i]) {
				t.Fatalf("seed %d, %d layers:\ngot  %v\nwant %v", seed, i+1, got, want[i])
			}
		}
	}
}
