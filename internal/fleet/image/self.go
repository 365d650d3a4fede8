package image

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

// selfCommand returns a command that runs this program again in a new process group, with name as argv[0]. An init
// function uses the name to select the child's work.
func selfCommand(ctx context.Context, name, argument string) *exec.Cmd {
	self := "/proc/self/exe" // still valid after an upgrade has replaced the file
	if runtime.GOOS != "linux" {
		self, _ = os.Executable() // on an error the path is empty, and cmd.Start fails
	}
	cmd := exec.CommandContext(ctx, self, argument)
	cmd.Args[0] = name
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}
