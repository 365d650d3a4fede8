package main

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/textfile"
	"github.com/gangd/gangd/internal/timespan"
)

// noReclaim is the notice period when no reclaim is requested.
const noReclaim time.Duration = -1

// controls are the files in a group's directory with which a user injects faults.
type controls struct {
	bootDelay time.Duration
	// stock is the maximum number of machines that the simulated cloud can supply.
	stock int
	// noticePeriod is the time until all current machines are reclaimed, or noReclaim.
	noticePeriod time.Duration
}

// takeControls reads the control files in dir. If that succeeds, it also consumes any reclaim request.
func takeControls(dir string) (controls, error) {
	c := controls{stock: math.MaxInt, noticePeriod: noReclaim}
	err := errors.Join(
		readControl(filepath.Join(dir, "reclaim"), &c.noticePeriod, timespan.Parse, "a duration, such as 30s"),
		readControl(filepath.Join(dir, "stock"), &c.stock, strconv.Atoi, "a number of machines"),
		readControl(filepath.Join(dir, "boot_delay"), &c.bootDelay, timespan.Parse, "a duration, such as 30s"),
	)
	if err == nil && c.noticePeriod != noReclaim {
		err = os.Remove(filepath.Join(dir, "reclaim"))
	}
	return c, err
}

// readControl parses the file at path into value. It leaves value unchanged if the file is absent. An empty file is
// an error, because its content may be about to be written.
func readControl[T int | time.Duration](path string, value *T, parse func(string) (T, error), expected string) error {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	text := strings.TrimSpace(string(textfile.Normalize(content)))
	*value, err = parse(text)
	if err != nil || *value < 0 {
		return fmt.Errorf("%s: invalid value %.40q: expected %s", path, text, expected)
	}
	return nil
}
