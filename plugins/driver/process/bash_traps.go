package process

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"
)

const (
	// trapTable is bash's array of trap commands, indexed by signal (trap.c). Bash exports it
	// for loadable builtins. An entry is SIG_DFL (0), SIG_IGN (1) or a pointer to the command.
	trapTable = "trap_list"
	// A subshell keeps its parent's table for display only, until it sets a trap of its own.
	// Meanwhile subshellFlags has the bit staleTraps (SUBSHELL_RESETTRAP in command.h).
	subshellFlags = "subshell_environment"
	staleTraps    = 0x80
	// aboutToExec is the value of subshellFlags in a child between fork and exec (SUBSHELL_FORK). Such a child's
	// table is stale too.
	aboutToExec = 0x08
	// maxELFEntries limits every table walk, because the tenant controls the memory.
	maxELFEntries = 128
	// memoryTimeout limits the wait for a page that is backed by a stalled file system.
	memoryTimeout = 2 * time.Second
)

var (
	errNoTrapTable   = errors.New("no bash trap table found")
	errMemoryStalled = errors.New("reading its memory timed out")
	// memoryReaders limits the threads that stalled reads can hold.
	memoryReaders = make(chan struct{}, 4)
)

// hasBashTrap reports whether a bash process currently has a trap for a signal, which cannot be determined from the
// text of its script. It reads the process's memory without stopping it, and opens none of its files.
func hasBashTrap(pid int, signal syscall.Signal) (bool, error) {
	return withinTimeout(memoryReaders, func() (bool, error) {
		f, err := os.Open(fmt.Sprintf("/proc/%d/mem", pid))
		if err != nil {
			return false, err
		}
		defer f.Close()
		m := memory{f}
		auxv := []byte(procFile(pid, "auxv"))
		variable := func(name string, index uint64, value any) bool {
			address, found := m.symbol(auxv, name)
			return found && m.read(address, index, value)
		}
		var command uint64
		var flags uint32
		if !variable(trapTable, uint64(signal), &command) || !variable(subshellFlags, 0, &flags) {
			// An exec replaces the memory before it resets the signal handlers. Opening this file waits until it has done both.
			procFile(pid, "auxv")
			return false, errNoTrapTable
		}
		return command > 1 && flags&staleTraps == 0 && flags != aboutToExec, nil
	})
}

// withinTimeout abandons read after memoryTimeout. A read keeps its slot until it returns.
func withinTimeout(slots chan struct{}, read func() (bool, error)) (bool, error) {
	select {
	case slots <- struct{}{}:
	default:
		return false, errMemoryStalled
	}
	var result bool
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = read()
		<-slots
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-time.After(memoryTimeout):
		return false, errMemoryStalled
	}
}

// memory is the address space of a 64-bit process. Package debug/elf cannot parse it, because
// section headers are not loaded, and is not hardened against hostile input.
type memory struct{ io.ReaderAt }

// read decodes one element of the array at an address.
func (m memory) read(array, index uint64, element any) bool {
	raw := make([]byte, binary.Size(element))
	n, _ := m.ReadAt(raw, int64(array+index*uint64(len(raw))))
	_, err := binary.Decode(raw[:n], binary.NativeEndian, element)
	return err == nil
}

// tags reads key-value pairs up to a zero key, the format of auxv and of the dynamic section.
func (m memory) tags(address uint64) map[elf.DynTag]uint64 {
	tags := make(map[elf.DynTag]uint64)
	var entry elf.Dyn64
	for i := uint64(0); i < maxELFEntries && m.read(address, i, &entry) && entry.Tag != 0; i++ {
		tags[elf.DynTag(entry.Tag)] = entry.Val
	}
	return tags
}

// dynamicSection returns the executable's dynamic section and its load bias.
func (m memory) dynamicSection(auxv []byte) (tags map[elf.DynTag]uint64, bias uint64) {
	const atPHDR, atPHNUM = 3, 5 // getauxval(3)
	aux := memory{bytes.NewReader(auxv)}.tags(0)
	var header elf.Prog64
	for i := uint64(0); i < min(aux[atPHNUM], maxELFEntries) && m.read(aux[atPHDR], i, &header); i++ {
		switch elf.ProgType(header.Type) {
		case elf.PT_PHDR:
			bias = aux[atPHDR] - header.Vaddr
		case elf.PT_DYNAMIC:
			return m.tags(bias + header.Vaddr), bias
		}
	}
	return nil, 0
}

// symbol finds the address of a symbol that the executable exports, through its GNU hash table.
func (m memory) symbol(auxv []byte, name string) (uint64, bool) {
	tags, bias := m.dynamicSection(auxv)
	address := func(tag elf.DynTag) uint64 {
		if tags[tag] < bias { // glibc relocates these entries in place, and musl does not
			return bias + tags[tag]
		}
		return tags[tag]
	}
	var table struct{ Buckets, FirstSymbol, BloomWords, BloomShift uint32 }
	if tags[elf.DT_GNU_HASH] == 0 || !m.read(address(elf.DT_GNU_HASH), 0, &table) || table.Buckets == 0 {
		return 0, false
	}
	hash := uint32(5381)
	for _, c := range []byte(name) {
		hash = hash*33 + uint32(c)
	}
	var first uint32 // the symbols of a bucket are consecutive
	buckets := address(elf.DT_GNU_HASH) + uint64(binary.Size(table)) + 8*uint64(table.BloomWords)
	if !m.read(buckets, uint64(hash%table.Buckets), &first) {
		return 0, false
	}
	var symbol elf.Sym64
	text := make([]byte, len(name)+1)
	for i := uint64(0); i < maxELFEntries && m.read(address(elf.DT_SYMTAB), uint64(first)+i, &symbol); i++ {
		if m.read(address(elf.DT_STRTAB)+uint64(symbol.Name), 0, text) && string(text) == name+"\x00" {
			return bias + symbol.Value, true
		}
	}
	return 0, false
}
