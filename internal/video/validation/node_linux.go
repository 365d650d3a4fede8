package validation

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
	"syscall"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video/media"
)

// Argument is the first argument of a decoder process, whose program must then call Main.
const Argument = "validate"

// decoderID is the user and group ID of decoders. It differs from the user "nobody", because ranks may run as that
// user, and could then read other tenants' videos. Debian and systemd assign it to no account.
const decoderID = 65533

// Serve executes an encoded Job on a node, and writes the encoded Result. The calling process parses neither the
// video nor the decoder's output.
func Serve(ctx context.Context, encoded []byte, result io.Writer) error {
	var job Job
	if err := cbor.Unmarshal(encoded, &job); err != nil {
		return err
	}
	store, err := blob.Open(ctx, job.BlobURL)
	if err != nil {
		return err
	}
	defer store.Close()
	file, err := job.fetch(ctx, store)
	if err != nil {
		return err
	}
	defer file.Close()
	publicJob := Job{File: gang.Artifact{SHA256: job.File.SHA256}, Options: job.Options} // omits the store's URL and key, because all users can read a process's arguments
	return runDecoder(ctx, file, result, string(gang.Encode(publicJob)))
}

// SelfTest returns an error if Serve cannot decode videos on this node.
func SelfTest(ctx context.Context) error {
	if err := media.CheckDecoder(); err != nil {
		return err
	}
	return runDecoder(ctx, nil, nil)
}

func runDecoder(ctx context.Context, video io.Reader, result io.Writer, job ...string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", append([]string{Argument}, job...)...)
	cmd.Args[0] = os.Args[0]
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GOMAXPROCS=1"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: decoderID, Gid: decoderID}
	}
	var stderr firstWrite
	cmd.Stdin = video
	cmd.Stdout = result
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Minute
	runtime.LockOSThread() // Pdeathsig fires when the starting thread exits
	defer runtime.UnlockOSThread()
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run the decoder as an unprivileged user: %s", cmp.Or(string(stderr), err.Error()))
	}
	return nil
}

// firstWrite keeps only the first non-empty write, which limits a process's error output.
type firstWrite string

func (w *firstWrite) Write(p []byte) (int, error) {
	*w = cmp.Or(*w, firstWrite(bytes.TrimSpace(p)))
	return len(p), nil
}

// Main is the decoder process, and returns its exit code. It reads the video from stdin. Without a job, it tests itself.
func Main(args []string) int {
	if err := decode(context.Background(), args); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func decode(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return media.SelfTest(ctx)
	}
	var job Job
	if err := json.Unmarshal([]byte(args[0]), &job); err != nil {
		return err
	}
	result, err := job.inspect(ctx, media.Inspect, os.Stdin)
	if err != nil {
		return err
	}
	return cbor.NewEncoder(os.Stdout).Encode(result)
}
