// Package image downloads OCI images and converts them to Apptainer's SIF format.
package image

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

const (
	resolveTimeout = time.Minute
	maxErrorBytes  = 1000
)

// Converter takes apptainer from PATH, and credentials for the operator's images from Docker's configuration.
// Errors that a retry cannot fix are *gang.RefusedError.
type Converter struct {
	// WorkDir holds the files of conversions. If empty, it is $TMPDIR or /var/tmp.
	WorkDir string
}

// Resolve returns REPOSITORY@DIGEST. Of a multi-platform image, it selects this machine's architecture.
func (Converter) Resolve(ctx context.Context, reference string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	ref, img, err := open(ctx, reference)
	if err != nil {
		return "", err
	}
	digest, err := img.Digest()
	return ref.Context().Digest(digest.String()).Name(), err
}

// Convert builds a SIF file, which exists until use returns.
func (c Converter) Convert(ctx context.Context, resolved string, use func(path string) error) error {
	apptainer, err := exec.LookPath("apptainer")
	if err != nil {
		return gang.RefuseField("image", "install Apptainer on the gangd agents to convert %s: %v", resolved, err)
	}
	_, img, err := open(ctx, resolved)
	if err != nil {
		return err
	}
	manifest, err := img.Manifest()
	if err != nil {
		return fmt.Errorf("download %s: %w", resolved, err)
	}
	var layerBytes int64
	for _, layer := range manifest.Layers {
		layerBytes += layer.Size
	}
	dir, err := c.startConversion(resolved, layerBytes)
	if err != nil {
		return err
	}
	defer dir.remove()
	path := filepath.Join(dir.path(), catalog.ImageFile)
	if err := build(ctx, apptainer, resolved, img, path); err != nil {
		return err
	}
	return use(path)
}

func (c Converter) startConversion(resolved string, layerBytes int64) (workDir, error) {
	_ = c.Sweep() // completes any failed removal; the free space decides whether to go on
	dir, err := newWorkDir(c.parentDir(), layerBytes)
	if err != nil {
		return dir, spaceError(resolved, err)
	}
	return dir, nil
}

func spaceError(resolved string, err error) error {
	return fmt.Errorf("convert %s: %w; an operator can free space or change images.work_dir on the agents", resolved, err)
}

// build writes the SIF file at path, and uses its directory for temporary files.
func build(ctx context.Context, apptainer, resolved string, img v1.Image, path string) error {
	source, err := layout.Write(filepath.Join(filepath.Dir(path), "oci"), empty.Index)
	if err == nil {
		err = source.AppendImage(img)
	}
	if err != nil {
		return fmt.Errorf("download %s: %w", resolved, err)
	}
	return runBuild(ctx, apptainer, resolved, string(source), path)
}

func runBuild(ctx context.Context, apptainer, resolved, source, path string) error {
	if out, err := buildCommand(ctx, apptainer, source, path).CombinedOutput(); err != nil {
		tail := strings.TrimSpace(string(out[max(0, len(out)-maxErrorBytes):]))
		return fmt.Errorf("convert %s: %w: %v: %s", resolved, catalog.ErrBuild, err, tail)
	}
	return nil
}

func open(ctx context.Context, reference string) (name.Reference, v1.Image, error) {
	ref, err := name.ParseReference(reference)
	if err != nil {
		return nil, nil, gang.RefuseField("image", "%.300q is not an OCI reference such as registry.example/wan:1", reference)
	}
	img, err := remote.Image(ref, remote.WithContext(ctx), remote.WithAuthFromKeychain(authn.DefaultKeychain),
		remote.WithPlatform(v1.Platform{OS: "linux", Architecture: runtime.GOARCH}))
	if e, ok := errors.AsType[*transport.Error](err); ok {
		switch e.StatusCode {
		case http.StatusNotFound:
			err = gang.RefuseField("image", "%s was not found in its registry", reference)
		case http.StatusUnauthorized, http.StatusForbidden:
			err = gang.RefuseField("image", "access to %s was denied: check the name, and the Docker credentials of the gangd agents", reference)
		}
	}
	return ref, img, err
}

// buildCommand runs at a low priority, because compression uses every core of the leader.
func buildCommand(ctx context.Context, apptainer, source, path string) *exec.Cmd {
	dir := filepath.Dir(path)
	cmd := exec.CommandContext(ctx, "nice", "-n", "10", apptainer, "--quiet", "build", "--disable-cache", "--notest", path, "oci:"+source)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir, "APPTAINER_CONFIGDIR=" + dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	return cmd
}
