package container

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/sylabs/sif/v2/pkg/sif"
	"golang.org/x/sys/unix"
)

const loopControl = "/dev/loop-control"

// maxLoopTries limits the attempts to claim a free loop device, for which other processes compete.
const maxLoopTries = 100

// SIF is an image in Apptainer's format, as releases up to 3bb55ab6 stored it. Its squashfs was
// written by an agent, not by a tenant, so the kernel may mount it.
type SIF struct {
	// Env is the image's ENV. It is set only for a template's image.
	Env []string

	path   string
	offset int64
}

// ReadSIF reads a file's metadata.
func ReadSIF(path string) (*SIF, error) {
	file, err := sif.LoadContainerFromPath(path, sif.OptLoadWithFlag(os.O_RDONLY))
	if err != nil {
		return nil, err
	}
	defer file.UnloadContainer()
	partition, err := file.GetDescriptor(sif.WithPartitionType(sif.PartPrimSys))
	if err != nil {
		return nil, err
	}
	config, err := file.GetDescriptor(func(d sif.Descriptor) (bool, error) { return d.Name() == "oci-config.json", nil })
	if err != nil {
		return nil, err
	}
	s := &SIF{path: path, offset: partition.Offset()}
	return s, json.NewDecoder(config.GetReader()).Decode(s)
}

// mount creates target, and mounts the image there. The loop device is freed when the image is unmounted.
func (s *SIF) mount(target string) error {
	file, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer file.Close()
	control, err := os.Open(loopControl)
	if err != nil {
		return err
	}
	defer control.Close()
	err = cmp.Or(os.Mkdir(target, 0o700), error(unix.EBUSY))
	for try := 0; (errors.Is(err, unix.EBUSY) || errors.Is(err, unix.EAGAIN)) && try < maxLoopTries; try++ {
		err = s.mountOnFreeLoop(control, file, target)
	}
	if err != nil {
		return fmt.Errorf("mount an image of an earlier release: %w", err)
	}
	return nil
}

func (s *SIF) mountOnFreeLoop(control, file *os.File, target string) error {
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return err
	}
	loop, err := os.Open(fmt.Sprint("/dev/loop", number))
	if err != nil {
		return err
	}
	defer loop.Close()
	// LOOP_CONFIGURE would take one step, but needs Linux 5.8. The device is read-only, like the file.
	if err := unix.IoctlSetInt(int(loop.Fd()), unix.LOOP_SET_FD, int(file.Fd())); err != nil {
		return err
	}
	info := unix.LoopInfo64{Offset: uint64(s.offset), Flags: unix.LO_FLAGS_AUTOCLEAR}
	if err := unix.IoctlLoopSetStatus64(int(loop.Fd()), &info); err != nil {
		return errors.Join(err, unix.IoctlSetInt(int(loop.Fd()), unix.LOOP_CLR_FD, 0))
	}
	return unix.Mount(loop.Name(), target, "squashfs", unix.MS_RDONLY|unix.MS_NODEV, "")
}
