package devfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

const (
	imexModule = "nvidia-caps-imex-channels"
	// IMEXDir has a file for each IMEX channel. Processes on different nodes can share
	// GPU memory over NVLink if they can open the same channel.
	IMEXDir = "/dev/" + imexModule
	// MaxIMEXChannel is the largest minor number. The driver's NVreg_ImexChannelCount is usually lower.
	MaxIMEXChannel = 1<<20 - 1
)

// IMEXChannel returns the path of a channel's device file.
func IMEXChannel(channel int) string { return fmt.Sprintf("%s/channel%d", IMEXDir, channel) }

// CreateIMEXChannel creates a channel's device file. It does nothing if the driver has no channels.
func (h Host) CreateIMEXChannel(channel int) error {
	major, err := h.Major(imexModule)
	if err != nil {
		return nil
	}
	err = os.Mkdir(h.path(IMEXDir), 0o755)
	if err == nil {
		err = os.Chmod(h.path(IMEXDir), 0o755) // the umask may have restricted the mode
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return h.create(IMEXChannel(channel), major, uint32(channel), h.configuredAccess())
}
