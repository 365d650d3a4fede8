package keeper

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/rsh"
)

// shellRunner spawns the commands of the remote shell. As with ssh, a command lasts until it has
// exited and its output is closed.
func (r *ranks) shellRunner(run *linkpb.Run) rsh.Runner {
	return func(ctx context.Context, command string, stdio rsh.Stdio) (int, error) {
		in, feed, inErr := os.Pipe()
		stdout, out, outErr := os.Pipe()
		stderr, errOut, errErr := os.Pipe()
		defer closeFiles(feed, stdout, stderr)
		var p *spawned
		err := errors.Join(inErr, outErr, errErr)
		if err == nil {
			p, err = r.spawn(spawnRequest{
				Attempt: machine.AttemptOf(run), Argv: []string{"/bin/sh", "-c", command}, Stdio: process.Stdio{In: in, Out: out, Err: errOut},
			})
		}
		closeFiles(in, out, errOut)
		if err != nil {
			return 0, err
		}
		defer context.AfterFunc(ctx, func() {
			_ = p.Signal(syscall.SIGTERM) // whatever survives ends with the attempt
			closeFiles(feed, stdout, stderr)
		})()
		go func() {
			_, _ = io.Copy(feed, stdio.In) // the command need not read its input
			feed.Close()
		}()
		var output sync.WaitGroup
		output.Go(func() { _, _ = io.Copy(stdio.Out, stdout) })
		output.Go(func() { _, _ = io.Copy(stdio.Err, stderr) })
		output.Wait()
		<-p.Done()
		return p.Exit().Code, nil
	}
}

// closeFiles accepts nil and closed files.
func closeFiles(files ...*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}
