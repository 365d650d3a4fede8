package rsh

import (
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Program is the name of the remote shell in the directory of Install.
const Program = "rsh"

const (
	socketName = "rsh.sock"
	binaryName = "gangd-driver"
	loaderName = "ld.so"
	ownBinary  = "/proc/self/exe"
)

// Install puts the remote shell into an empty directory, and listens on its socket, for Hub.Serve. Only uid can
// connect; -1 means this process's user.
//
// An image may have an older or a different C library, so this process's binary is copied together with its loader
// and libraries. The program then needs only /bin/sh.
func Install(dir *os.Root, uid int) (net.Listener, error) {
	files, err := linkedFiles()
	if err != nil {
		return nil, fmt.Errorf("find the driver's libraries: %w", err)
	}
	loader := ""
	if files[loaderName] != "" {
		loader = `"$d/` + loaderName + `" --library-path "$d" `
	}
	script := fmt.Sprintf("#!/bin/sh\nunset LD_PRELOAD LD_AUDIT\nd=${0%%/*}\nexec %s\"$d/%s\" %s \"$d\" \"$@\"\n", loader, binaryName, Argument)
	err = writeProgram(dir, Program, strings.NewReader(script))
	for name, path := range files {
		err = errors.Join(err, copyProgram(dir, name, path))
	}
	if err != nil {
		return nil, err
	}
	return listenIn(dir, uid)
}

// linkedFiles returns the paths of this process's binary, loader and libraries, by the names of their copies.
func linkedFiles() (map[string]string, error) {
	binary, err := elf.Open(ownBinary)
	if err != nil {
		return nil, err
	}
	defer binary.Close()
	files := map[string]string{binaryName: ownBinary}
	interpreter := slices.IndexFunc(binary.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
	if interpreter < 0 {
		return files, nil
	}
	loader, err := io.ReadAll(binary.Progs[interpreter].Open())
	needed, neededErr := binary.ImportedLibraries()
	mappings, mapsErr := os.ReadFile("/proc/self/maps")
	if err := errors.Join(err, neededErr, mapsErr); err != nil {
		return nil, err
	}
	files[loaderName] = strings.TrimRight(string(loader), "\x00")
	for _, name := range needed {
		files[name] = findLibrary(name, string(mappings))
		if files[name] == "" {
			return nil, fmt.Errorf("%s: %w", name, os.ErrNotExist)
		}
	}
	return files, nil
}

// findLibrary searches the directories of the mapped libraries for a name. The mapped files may have different names
// than the links by which they were loaded.
func findLibrary(name, mappings string) string {
	for line := range strings.Lines(mappings) {
		if start := strings.IndexByte(line, '/'); start >= 0 && strings.Contains(filepath.Base(line), ".so") {
			path := filepath.Join(filepath.Dir(line[start:]), name)
			if _, err := os.Stat(path); err == nil {
				return path
			}
		}
	}
	return ""
}

func copyProgram(dir *os.Root, name, path string) error {
	source, err := os.Open(path)
	if err != nil {
		return err
	}
	defer source.Close()
	return writeProgram(dir, name, source)
}

func writeProgram(dir *os.Root, name string, content io.Reader) error {
	f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o700)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Chmod(0o755), f.Close())
}

func listenIn(dir *os.Root, uid int) (net.Listener, error) {
	open, err := dir.Open(".")
	if err != nil {
		return nil, err
	}
	defer open.Close()
	// This path is short, and a rank cannot redirect it.
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: fmt.Sprintf("/proc/self/fd/%d/%s", open.Fd(), socketName)})
	if err != nil {
		return nil, err
	}
	socket.SetUnlinkOnClose(false)
	if err := errors.Join(dir.Chmod(socketName, 0o600), dir.Lchown(socketName, uid, -1)); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return socket, nil
}
