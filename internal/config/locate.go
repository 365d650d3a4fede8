package config

import (
	"bytes"
	"errors"
	"slices"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/textfile"
)

// IsJSON reports whether a gang file is JSON. HCL cannot start with a brace or a bracket.
func IsJSON(src []byte) bool {
	start := bytes.TrimLeft(textfile.Normalize(src), " \t\r\n")
	return len(start) > 0 && (start[0] == '{' || start[0] == '[')
}

// Locate adds the file, the line and the source text to a refusal of one of a file's gangs, in the format of
// ParseGangs's errors. It returns any other error unchanged.
func Locate(filename string, src []byte, err error) error {
	var refused *gang.RefusedError
	if !errors.As(err, &refused) || refused.Gang == "" {
		return err
	}
	r, readErr := readGangFile(filename, src)
	if readErr != nil {
		return err
	}
	i := slices.IndexFunc(r.positions, func(g gangSource) bool { return g.name == refused.Gang })
	if i < 0 {
		return err
	}
	at, known := r.positions[i].at[refused.Field]
	if !known {
		at = r.positions[i].gangRange
	}
	reason := *refused
	shown := *refused
	if !IsJSON(src) {
		reason.Gang = "" // the position already names the gang
	}
	shown.Formatted = newParseError(hcl.Diagnostics{newDiagnostic(refused.Field, at, "Refused", reason.Error())}, r.sources).Error()
	return &shown
}
