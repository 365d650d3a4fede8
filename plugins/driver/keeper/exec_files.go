package keeper

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	execChunkBytes = 32 << 10
	// maxPipeBytes is the most that an unprivileged process can leave in a pipe.
	maxPipeBytes = 1 << 20
	// endOfFile is a terminal's default VEOF, Ctrl-D.
	endOfFile = 4
)

// execFiles holds both ends of a command's pipes or terminal.
type execFiles struct {
	child process.Stdio
	// With a terminal, stdin and stdout are both the terminal's master, and stderr is nil.
	stdin, stdout, stderr *os.File
}

func openExecFiles(terminal bool) (*execFiles, error) {
	f := &execFiles{child: process.Stdio{Terminal: terminal}}
	open := f.openPipes
	if terminal {
		open = f.openTerminal
	}
	if err := open(); err != nil {
		f.closeChild()
		f.close()
		return nil, err
	}
	return f, nil
}

func (f *execFiles) openPipes() error {
	var errs [3]error
	f.child.In, f.stdin, errs[0] = os.Pipe()
	f.stdout, f.child.Out, errs[1] = os.Pipe()
	f.stderr, f.child.Err, errs[2] = os.Pipe()
	return errors.Join(errs[:]...)
}

func (f *execFiles) openTerminal() error {
	master, tty, err := pty.Open()
	if err != nil {
		return fmt.Errorf("allocate a terminal: %w", err)
	}
	defer master.Close()
	f.child.In = tty
	f.child.Out = tty
	f.child.Err = tty
	// The library leaves master in blocking mode, where neither a deadline nor Close interrupts I/O.
	fd, err := unix.FcntlInt(master.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return err
	}
	err = unix.SetNonblock(fd, true)
	f.stdin = os.NewFile(uintptr(fd), master.Name())
	f.stdout = f.stdin
	return err
}

func (f *execFiles) closeChild() {
	_ = errors.Join(f.child.In.Close(), f.child.Out.Close(), f.child.Err.Close())
}

func (f *execFiles) close() { _ = errors.Join(f.stdin.Close(), f.stdout.Close(), f.stderr.Close()) }

func (f *execFiles) resize(rows, columns uint32) {
	if raw, err := f.stdin.SyscallConn(); err == nil && f.child.Terminal && rows > 0 && columns > 0 {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.IoctlSetWinsize(int(fd), unix.TIOCSWINSZ, &unix.Winsize{Row: uint16(rows), Col: uint16(columns)})
		})
	}
}

// write writes to the command's input. It blocks while the command does not read, and discards data once the command
// has closed its input.
func (f *execFiles) write(data []byte, last bool) {
	if last && f.child.Terminal {
		data = append(data, endOfFile)
	}
	if len(data) > 0 {
		_, _ = f.stdin.Write(data)
	}
	if last && !f.child.Terminal {
		_ = f.stdin.Close()
	}
}

// limitDrain sets a read deadline after the command has ended. pump therefore returns soon, even if a child of the
// command holds the files open.
func (f *execFiles) limitDrain() {
	deadline := time.Now().Add(drainTimeout)
	_ = errors.Join(f.stdout.SetReadDeadline(deadline), f.stderr.SetReadDeadline(deadline))
}

// pump passes a file's content to send until EOF, or until send fails. After the file's deadline, it still sends the
// buffered data, so a slow client loses nothing.
func pump(file *os.File, send func([]byte) bool) {
	buffer := make([]byte, execChunkBytes)
	for {
		n, err := file.Read(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if err != nil || !send(bytes.Clone(buffer[:n])) {
			return
		}
	}
	raw, err := file.SyscallConn()
	for left := maxPipeBytes; err == nil && left > 0; {
		var n int
		err = raw.Control(func(fd uintptr) { n, _ = unix.Read(int(fd), buffer) })
		if n <= 0 || !send(bytes.Clone(buffer[:n])) {
			return
		}
		left -= n
	}
}
