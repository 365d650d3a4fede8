package image

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strconv"
	"syscall"

	seccomp "github.com/elastic/go-seccomp-bpf"

	"github.com/gangd/gangd/internal/gang"
)

// scannerName is argv[0] of the child process that parses a layer.
const scannerName = "gangd-scan-layer"

// scanResult is the scanner's output.
type scanResult struct {
	Unpacked int64
	Invalid  string
}

// The scanner starts here rather than in main, so that any program that imports this package can be its own scanner.
func init() {
	if len(os.Args) != 2 || os.Args[0] != scannerName {
		return
	}
	limit, err := strconv.ParseInt(os.Args[1], 10, 64)
	err = cmp.Or(err, confine())
	if err != nil {
		fmt.Print(err)
		os.Exit(1)
	}
	var result scanResult
	result.Unpacked, err = scan(os.Stdin, limit)
	if err != nil && result.Unpacked <= limit {
		result.Invalid = fmt.Sprintf("%.300v", err)
		_, _ = io.Copy(io.Discard, os.Stdin) // let the download finish: its digest distinguishes an invalid layer from corruption
	}
	_ = json.NewEncoder(os.Stdout).Encode(result)
	syscall.Exit(0) // os.Exit sleeps for a second under the race detector
}

// confine restricts the process to one core at a low priority and, on Linux, to the system calls that the Go runtime
// needs. It then cannot open files or sockets, or signal other processes.
func confine() error {
	runtime.GOMAXPROCS(1)
	debug.SetMemoryLimit(maxTreeBytes + 2*maxWindowBytes)
	// Use PRIO_PGRP, because PRIO_PROCESS would change only one thread. Do not use the lowest priority, 19, because a
	// busy agent would then starve imports.
	_ = syscall.Setpriority(syscall.PRIO_PGRP, os.Getpid(), 10) // fails if the priority is lower already
	return seccomp.LoadFilter(seccomp.Filter{
		NoNewPrivs: true, Flag: seccomp.FilterFlagTSync,
		Policy: seccomp.Policy{DefaultAction: seccomp.ActionErrno, Syscalls: []seccomp.SyscallGroup{{
			Action: seccomp.ActionAllow,
			Names: []string{
				"read", "write", "exit", "exit_group", "brk", "mmap", "munmap", "mprotect", "madvise",
				"clone", "clone3", "rseq", "set_robust_list", "futex", "sched_yield", "sched_getaffinity", "getpid", "gettid",
				"rt_sigaction", "rt_sigprocmask", "rt_sigreturn", "sigaltstack", "restart_syscall",
				"nanosleep", "clock_nanosleep", "clock_gettime", "epoll_create1", "epoll_ctl", "epoll_pwait", "eventfd2",
			},
			NamesWithCondtions: []seccomp.NameWithConditions{{Name: "tgkill", Conditions: []seccomp.Condition{{Operation: seccomp.Equal, Value: uint64(os.Getpid())}}}},
		}}},
	})
}

// scannerCommand returns the command for a scanner. The scanner exits when its input closes, and therefore with the agent.
func scannerCommand(ctx context.Context, limit int64) *exec.Cmd {
	cmd := selfCommand(ctx, scannerName, strconv.FormatInt(limit, 10))
	cmd.Env = []string{}
	cmd.Dir = "/"
	return cmd
}

// CopyLayer writes a compressed layer to w, and returns the disk space that it needs when unpacked. It fails if that
// exceeds limit. After an error, the caller must discard anything that was written.
func (im *Image) CopyLayer(ctx context.Context, layer Blob, limit int64, w io.Writer) (unpacked int64, _ error) {
	var output bytes.Buffer
	cmd := scannerCommand(ctx, limit)
	cmd.Stdout = &output
	input, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, fmt.Errorf("start the layer scanner: %w", err)
	}
	err = im.download(ctx, layer, io.MultiWriter(input, w))
	input.Close()
	var result scanResult
	switch failure := cmp.Or(cmd.Wait(), json.Unmarshal(output.Bytes(), &result)); {
	case ctx.Err() != nil:
		return 0, context.Cause(ctx)
	case failure != nil:
		return 0, fmt.Errorf("%w: scan layer %.12s: %w %.200s", ErrUnverified, layer.SHA256, failure, output.Bytes())
	case result.Unpacked > limit:
		return 0, TooLarge(im.pull, "unpacked")
	case err == nil && result.Invalid != "":
		return 0, ContentError{gang.RefuseField("image", "%s has an invalid layer %.12s: %s", im.pull.Ref, layer.SHA256, result.Invalid)}
	}
	return result.Unpacked, err
}
