package gangflags

import (
	"errors"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/gang"
)

// Labels is a flag.Value that collects and validates repeated KEY=VALUE options.
type Labels map[string]string

func (l Labels) String() string { return display.Labels(l) }

func (l Labels) Set(text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok {
		return errors.New("expected KEY=VALUE")
	}
	l[key] = value
	return gang.CheckLabels(l)
}
